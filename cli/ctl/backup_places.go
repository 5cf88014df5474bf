package ctl

import (
	"fmt"
	"os"
	"runtime/debug"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// placeFlags holds the flag with which `ctl backup` and `ctl restore` open the places of backups.
type placeFlags struct{ keyFile string }

const keyFileFlag = "crypter.key-file" // the name that TiDB's BR has

func (p *placeFlags) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.keyFile, keyFileFlag, "", "`file` with keys of age: the first encrypts the backup, and all decrypt")
}

// open returns the place that a path or a URL names.
func (p *placeFlags) open(cmd *cobra.Command, name string) (_ *storage.Place, err error) {
	o := storage.Options{Warn: warner(cmd)}
	switch {
	case p.keyFile != "":
		o.Keys, err = storage.ReadKeys(p.keyFile)
	case cmd.Flags().Changed(keyFileFlag): // an unset variable of a script must not turn encryption off
		return nil, errors.Errorf("--%s %s", keyFileFlag, unsetVariable)
	}
	if err != nil {
		return nil, errors.Annotate(err, "--"+keyFileFlag)
	}
	return storage.Open(name, o)
}

// collectAt is the growth of the heap in percent at which a backup or a restore collects garbage. Their
// buffers take up to 256 MiB, which Go's default would double. They have few pointers, so a collection is
// cheap.
const collectAt = 40

// saveMemory applies collectAt, and keeps garbage within the memory of the machine or container, until the
// returned function is called. GOGC and a lower GOMEMLIMIT take precedence.
func saveMemory() (end func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	percent, limit := debug.SetGCPercent(collectAt), debug.SetMemoryLimit(-1)
	if share := int64(config.MachineShare()); share > 0 {
		debug.SetMemoryLimit(min(limit, share))
	}
	return func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	}
}

func (b *backups) writeKey(cmd *cobra.Command) error {
	if err := storage.NewKey(b.newKey); err != nil {
		return err
	}
	if b.output == asJSON {
		return b.print(cmd.OutOrStdout(), map[string]string{"key_file": b.newKey}, nil)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s has a new key. Keep a copy apart from the cluster and from the backups: "+
		"without it, none can be restored\n", b.newKey)
	return err
}

// warner returns a function that prints warnings. Several goroutines may call it.
func warner(cmd *cobra.Command) func(text string) {
	return func(text string) { warnOf(cmd, text) }
}

// warnOf prints a warning, unless it is empty.
func warnOf(cmd *cobra.Command, warning string) {
	if warning != "" {
		cmd.PrintErrln("warning: " + warning)
	}
}
