package ctl

import (
	"context"
	"fmt"
	"math"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// deletion holds the flags of `kv del`.
type deletion struct {
	*kv
	prefix      string // as given on the command line
	all, dryRun bool
}

// mostCountedRawKeys limits the count before a deletion. A store deletes a range of any size at once, and
// reading a billion keys first would take hours.
const mostCountedRawKeys = 100_000

func (k *kv) delCommand() *cobra.Command {
	d := deletion{kv: k}
	cmd := &cobra.Command{
		Use:   "del KEY…",
		Short: "Delete keys; one that is not there is no error",
		Long: `Delete keys; one that is not there is no error.

--prefix deletes all keys that begin with it, and --all deletes all keys of a keyspace.
Neither is atomic. Both print the number of keys, and --dry-run only prints that number,
with the first and the last key.

The stores delete a range of raw keys without reading it. So the command counts raw keys
before it deletes them, and stops counting at ` + fmt.Sprint(mostCountedRawKeys) + `. --dry-run counts all.`,
		Example: `  shoal ctl kv del hello
  shoal ctl kv del --prefix bench/
  shoal ctl kv del --prefix '\("tenant","acme")' --dry-run
  shoal ctl kv del --all --keyspace shop # in a cluster with this keyspace
  shoal ctl kv del --read-as hex 610062 68656c6c6f`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch ranged := cmd.Flags().Changed("prefix") || d.all; {
			case ranged && len(args) > 0:
				return errors.New("--prefix and --all select the keys: omit KEY")
			case ranged:
				return nil
			case d.dryRun:
				return errors.New("--dry-run is for --prefix and --all; nothing was deleted")
			}
			return cobra.MinimumNArgs(1)(cmd, args)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return d.deleteRange(cmd)
			}
			return k.done(cmd, k.do(cmd, args, func(ctx context.Context, r records, words [][]byte) error {
				return undetermined(ctx, r.del(ctx, words))
			}))
		},
	}
	cmd.Flags().StringVar(&d.prefix, "prefix", "", "delete all keys that begin with this `key`")
	cmd.Flags().BoolVar(&d.all, "all", false, "delete all keys of the --keyspace")
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "only count the keys of --prefix or --all")
	cmd.MarkFlagsMutuallyExclusive("prefix", "all")
	return cmd
}

// keyRange returns the keys that the flags select.
func (d *deletion) keyRange() (keyrange.Range, error) {
	r, err := d.parsePrefix(d.prefix)
	switch {
	case err != nil:
		return r, err
	case d.all && d.keyspace == "":
		return r, errors.New("--all deletes all keys of a keyspace: name it with --keyspace; " +
			"outside keyspaces, delete the keys with one --prefix after the other")
	case !d.all && len(r.Start) == 0: // base64 ignores line ends
		return r, errors.New("--prefix " + unsetVariable)
	}
	return r, nil
}

func (d *deletion) deleteRange(cmd *cobra.Command) error {
	doomed, err := d.keyRange()
	if err != nil {
		return err
	}
	ctx, stop := d.interruptible(cmd) // there may be many regions, each of which gets a request of its own
	defer stop()
	var counted keyCount
	err = d.withKV(ctx, func(r records) (err error) {
		if choice := d.choice(); d.all && !choice.named() {
			if err := d.requireOnly(ctx, d.keyspace, d.txn); err != nil {
				return err
			}
		}
		if d.dryRun {
			counted, err = countKeys(ctx, r, doomed, math.MaxInt, d.timeout)
			return err
		}
		if !d.txn {
			if counted, err = countKeys(ctx, r, doomed, mostCountedRawKeys, d.timeout); err != nil {
				return errors.Annotate(err, "nothing was deleted")
			}
		}
		if d.all && !d.txn {
			if err := d.forgetNew(ctx, d.keyspace); err != nil {
				warnOf(cmd, "later commands without --txn=false will write transactions into the emptied keyspace: "+err.Error())
			}
		}
		if err = undetermined(ctx, r.delRange(ctx, doomed, &counted)); wroteNothing(ctx) {
			return err
		}
		return errors.Annotate(err, "some of the keys may be deleted; the same command deletes the rest")
	})
	if err != nil {
		return err
	}
	return d.report(cmd, counted)
}

func (d *deletion) report(cmd *cobra.Command, c keyCount) error {
	if d.output == asJSON {
		return d.print(cmd.OutOrStdout(), struct {
			OK      bool `json:"ok"`
			Count   int  `json:"count"`
			AtLeast bool `json:"at_least,omitempty"`
			DryRun  bool `json:"dry_run,omitempty"`
		}{true, c.keys, c.stopped, d.dryRun}, nil)
	}
	text := form.Count(c.keys, "key")
	switch {
	case d.dryRun && c.keys > 0:
		text = fmt.Sprintf("would delete %s, from '%s' to '%s'", text, d.out.Show(c.first), d.out.Show(c.last))
	case d.dryRun:
		text = "would delete " + text
	case c.stopped:
		text = "OK: deleted at least " + text
	default:
		text = "OK: deleted " + text
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}
