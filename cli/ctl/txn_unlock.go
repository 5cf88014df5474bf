package ctl

import (
	"fmt"
	"strconv"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
)

// removedLock is what -o json prints about a lock that was removed.
type removedLock struct {
	Key     string `json:"key"`
	StartTS uint64 `json:"start_ts"`
	Primary string `json:"primary"`
}

func txnUnlockCommand(opts *options) *cobra.Command {
	var f forms
	var force bool
	cmd := &cobra.Command{
		Use:   "unlock TRANSACTION KEY --force",
		Short: "Remove a lock that nothing else can resolve",
		Long: `Remove a lock that nothing else can resolve.

Clients and gc end a lock according to the outcome of its transaction. If gc or a
backup reports a lock that cannot be resolved, this command rolls the transaction
back on that key. If the transaction is committed, its change of this key is lost.
A parallel or asynchronous commit then also loses its changes of all keys that are
still locked. TRANSACTION is the start timestamp, and KEY the key with the prefix of
its keyspace, as "shoal ctl txn list" shows them.`,
		Example: `  shoal ctl txn unlock 463729183745146881 alice --force
  shoal ctl txn unlock 463729183745146881 616c696365 --read-as hex --force`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			start, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return errors.Errorf("%q is no start timestamp: %s shows them", args[0], opts.ctl("txn list"))
			}
			words, err := f.parse(args[1:])
			if err != nil {
				return err
			}
			ctx, cancel := opts.context(cmd)
			defer cancel()
			return opts.connected(ctx, presentKeys, func(c *connection) error {
				if c.txn == nil {
					return errors.New("the cluster holds no transactions, and other keys have no locks")
				}
				key := f.out.Show(words[0])
				info, err := c.txn.Keys().Records(ctx, words[0], 1)
				switch {
				case err != nil:
					return err
				case info.GetLock() == nil || info.Lock.StartTs != start:
					return errors.Errorf("key '%s' has no lock of transaction %d", key, start)
				case !force && info.Lock.UseAsyncCommit:
					return errors.Errorf("transaction %d may have been reported as committed, and would lose its changes of all "+
						"keys that are still locked: read key '%s' to end it safely, or add --force", start, key)
				case !force:
					return errors.Errorf("if transaction %d is committed, its change of key '%s' would be lost: add --force",
						start, key)
				}
				if err := c.txn.Keys().Unlock(ctx, words[0], start); err != nil {
					return err
				}
				removed := removedLock{key, start, f.out.Show(info.Lock.Primary)}
				if opts.output == asTable {
					_, err := fmt.Fprintf(cmd.OutOrStdout(), "the lock of transaction %d on key '%s' is removed\n", start, key)
					return err
				}
				return opts.print(cmd.OutOrStdout(), removed, func(table.Writer) {})
			})
		},
	}
	f.flags(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "remove the lock, although this may lose a committed change")
	return cmd
}
