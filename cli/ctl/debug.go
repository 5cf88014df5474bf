package ctl

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/ctl/bundle"
	"github.com/shoal-kv/shoal/internal/form"
)

// debugCommand groups the commands that collect data for the report of an error.
func debugCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "debug",
		Short:   "Collect data for an error report",
		Example: `  shoal ctl debug zip`,
		Args:    onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: help,
	}
	cmd.AddCommand(debugZipCommand(opts))
	return cmd
}

// debugZip holds the flags of `debug zip`.
type debugZip struct {
	*options
	bundle.Options
	overwrite bool
}

// longestProfile limits --cpu-profile.
const longestProfile = time.Minute

func debugZipCommand(opts *options) *cobra.Command {
	z := debugZip{options: opts}
	cmd := &cobra.Command{
		Use:   "zip [FILE]",
		Short: "Write one archive about the cluster, for an error report",
		Long: `Write one archive about the cluster, for an error report.

It has the configuration, the end of the log, the metrics and the goroutines' stacks
of each scheduler and store that answers; and the cluster's regions, stores,
placement rules, operators and health. What cannot be had is named, and the rest is
written. Without FILE, the name has the time. With - as FILE, the archive goes to
standard output.

There are no users' keys and values in it, even without security.redact-info-log,
and no certificates and private keys. The keys at the boundaries of regions have
pseudonyms: within one archive equal keys have equal ones, key-7 comes before key-8,
and key-7+0a1b2c3d4e5f lies between them. Addresses, labels, and the paths of files
are in it: look through it before you publish it.

Profiles take enable-pprof in the configuration of the schedulers and stores.`,
		Example: `  shoal ctl debug zip
  shoal ctl debug zip slow.zip --cpu-profile 5s --heap-profile
  shoal ctl debug zip --stores 10.0.0.4:20180`,
		Args: cobra.MaximumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return []string{"zip"}, cobra.ShellCompDirectiveFilterFileExt
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			name := "shoal-debug-" + time.Now().Format("20060102-150405") + ".zip"
			if len(args) > 0 {
				name = args[0]
			}
			return z.run(cmd, name)
		},
	}
	f := cmd.Flags()
	f.DurationVar(&z.CPU, "cpu-profile", 0, "add a profile of every process's CPU for this long")
	f.BoolVar(&z.Heap, "heap-profile", false, "add a profile of every process's memory")
	f.StringSliceVar(&z.Stores, "stores", nil,
		"status `addresses` of stores to begin with, when no scheduler answers; they name the others")
	f.BoolVar(&z.overwrite, "overwrite", false, "replace FILE if it exists")
	return cmd
}

func (z *debugZip) run(cmd *cobra.Command, name string) error {
	if z.CPU != 0 && (z.CPU < time.Second || z.CPU > longestProfile) {
		return errors.Errorf("--cpu-profile is %v; it must be between 1s and %v", z.CPU, longestProfile)
	}
	if _, err := os.Lstat(name); err == nil && !z.overwrite && name != "-" {
		return errors.Errorf("%s exists; --overwrite replaces it", name)
	}
	var err error
	if z.PD, err = z.api(); err != nil {
		return err
	}
	z.Timeout, z.KeyedRules = z.timeout, replicasRule+"-"
	z.Tell = func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), form.Printable(line)) }
	ctx, stop := z.interruptible(cmd)
	defer stop()
	var has bundle.Summary
	size := counter(0)
	write := func(w io.Writer) (err error) {
		has, err = bundle.Write(ctx, io.MultiWriter(w, &size), z.Options)
		return err
	}
	out := cmd.OutOrStdout()
	if name == "-" { // `kubectl cp` cannot fetch a file from an image without tar
		err = write(out)
		out = cmd.ErrOrStderr()
	} else {
		err = replaceFile(name, write)
	}
	if err != nil {
		return z.explain(ctx, err)
	}
	return z.report(out, name, int64(size), has)
}

// report prints what the archive has and lacks.
func (z *debugZip) report(w io.Writer, name string, size int64, has bundle.Summary) error {
	if z.output == asJSON {
		return z.print(w, struct {
			File  string `json:"file"`
			Bytes int64  `json:"bytes"`
			bundle.Summary
		}{name, size, has}, func(table.Writer) {})
	}
	text := fmt.Sprintf("%s: %d files, %s, without users' keys and values\n", name, has.Files,
		units.BytesSize(float64(size)))
	for _, m := range has.Missing {
		text += point(fmt.Sprintf("Missing from %s: %s. %s", m.Of, strings.Join(m.Files, ", "), upperFirst(m.Why)))
	}
	_, err := io.WriteString(w, form.Printable(text))
	return errors.Trace(err)
}

// counter counts what is written.
type counter int64

// Write implements io.Writer.
func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}
