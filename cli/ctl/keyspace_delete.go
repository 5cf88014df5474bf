package ctl

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func keyspaceDeleteCommand(opts *options) *cobra.Command {
	var confirm string
	var noWait bool
	cmd := &cobra.Command{
		Use:   "delete NAME --confirm NAME",
		Short: "Delete a disabled keyspace with all its keys and grants",
		Long: `Delete a disabled keyspace with all its keys and grants. This cannot be undone.

The command waits until the stores have deleted the keys, which takes about half
a minute. The cluster continues if you interrupt it. Then the name is free, and
the stores free the disk space in the background. A new keyspace with this name
is empty, and rejects programs that have opened the old one.

Backups keep the data.`,
		Example: `  shoal ctl keyspace disable shop
  shoal ctl keyspace delete shop --confirm shop`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(keyspaceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if confirm != args[0] {
				return errors.Errorf("this deletes all keys of keyspace %q, and cannot be undone: repeat its name with --confirm",
					args[0])
			}
			var k api.Keyspace
			err := opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) (err error) {
				k, err = pd.SetKeyspaceState(ctx, args[0], api.KeyspaceArchived)
				return err
			})
			if err != nil {
				return err
			}
			for _, id := range k.NotErasedOn {
				cmd.PrintErrf("store %d deletes the keys, but its engine cannot erase them from its files: only Pebble can. "+
					"Replace the store if no copy may remain\n", id)
			}
			done := "is being deleted"
			if !noWait {
				if err := opts.awaitDeletion(cmd, k.ID); err != nil {
					return err
				}
				k.State, k.Usage, k.WaitsFor, done = api.KeyspaceTombstone, api.KeyspaceUsage{}, "", "is deleted"
			}
			if opts.output == asJSON {
				return opts.print(cmd.OutOrStdout(), k, nil)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "keyspace %s %s\n", k.Name, done)
			return err
		},
	}
	cmd.Flags().StringVar(&confirm, "confirm", "", "the keyspace's name again")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return as soon as the deletion has begun")
	return cmd
}

// awaitDeletion waits until the cluster no longer lists a keyspace, and reports what the deletion waits for.
// It looks for the ID, because a new keyspace may take the name at once.
func (o *options) awaitDeletion(cmd *cobra.Command, id uint32) error {
	ctx, stop := o.interruptible(cmd)
	defer stop()
	pd, err := o.api()
	if err != nil {
		return err
	}
	poll := time.NewTicker(changePoll)
	defer poll.Stop()
	for last, answered := "", time.Now(); ; {
		all, err := pd.Keyspaces(ctx)
		i := slices.IndexFunc(all, func(k api.Keyspace) bool { return k.ID == id })
		switch {
		case err == nil && i < 0:
			return nil
		case err == nil:
			if answered = time.Now(); all[i].WaitsFor != last && all[i].WaitsFor != "" {
				last = all[i].WaitsFor
				cmd.PrintErrln(last)
			}
		case !withoutLeader(err) || time.Since(answered) > noLeaderTimeout:
			return o.explain(ctx, errors.Annotate(err, "the cluster continues the deletion"))
		}
		select {
		case <-ctx.Done():
			return o.explain(ctx, errors.Annotate(ctx.Err(), "the cluster continues the deletion"))
		case <-poll.C:
		}
	}
}
