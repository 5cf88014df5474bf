package spoolcmd

import (
	"bufio"
	"cmp"
	stderrors "errors"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/spool/queue"
)

func losersCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "losers [FILE]",
		Short: "Print the rows of a file of losers, also if they are encrypted",
		Long: `Print the rows of a file of losers as NDJSON, and decrypt those that the spool has encrypted.

Without FILE, it is losers.ndjson in the spool's data directory. The command needs that directory and the master key, and no
running spool.`,
		Example: `  shoal spool losers --config spool.toml
  shoal spool losers --data-dir data/spool --master-key /etc/shoal/master.key losers-of-monday.ndjson`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := load(file, cmd.Flags())
			if err != nil {
				return err
			}
			if _, err := os.Stat(cfg.DataDir); err != nil {
				return errors.Annotate(err, "the spool's data directory")
			}
			name := cmp.Or(append(args, filepath.Join(cfg.DataDir, queue.LosersFile))...)
			f, err := os.Open(name)
			if stderrors.Is(err, os.ErrNotExist) && len(args) == 0 {
				return nil // the spool has no losers
			}
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }() // only reads
			o, out := cfg.options(), bufio.NewWriter(cmd.OutOrStdout())
			return cmp.Or(errors.Annotate(o.DecryptLosers(cmd.Context(), out, files.Text(f)), name), out.Flush())
		},
	}
	f := cmd.Flags()
	f.StringVarP(&file, "config", "C", "", "the spool's configuration `file` in TOML")
	f.StringP("data-dir", "s", DefaultConfig().DataDir, "the spool's `directory`")
	f.String(encryption.Flag, "", "`file` with the master key")
	return cmd
}
