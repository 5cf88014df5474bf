package ctl

import (
	"context"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
)

func consumerCommand(opts *options) *cobra.Command {
	k := &kv{options: opts, chosen: txnKeys}
	cmd := &cobra.Command{
		Use:   "consumer",
		Short: "Show and delete consumers",
		Long: `Show and delete consumers. A consumer is a program's watch with a name. The cluster
keeps the position that it has acknowledged, and holds the changes after that position.`,
		Example: `  shoal ctl consumer list
  shoal ctl consumer delete mailer --keyspace shop`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions, RunE: help,
	}
	cmd.PersistentFlags().StringVar(&k.keyspace, "keyspace", "", keyspaceFlagHelp)
	cmd.AddCommand(
		&cobra.Command{
			Use: "list", Short: "List the consumers with their lag",
			Long: `List the consumers with their lag: those of all keyspaces, unless --keyspace names one.

The lag is the age of the acknowledged position, which a running consumer reports about
every 30 seconds. The state is "behind" after half of the hold, and "expired" after all of
it. The next gc deletes the changes of an expired consumer, which is then "lost".`,
			Example: "  shoal ctl consumer list --keyspace shop -o json",
			Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions, RunE: k.listConsumers,
		},
		&cobra.Command{
			Use: "delete NAME", Short: "Delete a consumer's position, and end its hold",
			Long: `Delete a consumer's position, and end its hold.

Its running watch fails as fenced. The next watch with this name is a new consumer, and
does not get the changes that this one has not acknowledged.

The exit status is 1 if there is no such consumer, and 2 after any other failure.`,
			Example:     "  shoal ctl consumer delete mailer --keyspace shop",
			Annotations: map[string]string{looksUp: "true"},
			Args:        cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions, RunE: k.deleteConsumer,
		},
	)
	return cmd
}

func (k *kv) listConsumers(cmd *cobra.Command, _ []string) error {
	return k.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		all, err := pd.Consumers(ctx, k.keyspace)
		if err != nil {
			return err
		}
		return k.print(cmd.OutOrStdout(), all, func(t table.Writer) {
			t.AppendHeader(table.Row{"consumer", "keyspace", "lag", "hold", "state"})
			for _, c := range all {
				lag, hold := time.Duration(c.LagSeconds)*time.Second, time.Duration(c.HoldSeconds)*time.Second
				t.AppendRow(table.Row{c.Name, c.Keyspace, lag, hold, c.State})
			}
			t.SetCaption("%s", form.Count(len(all), "consumer"))
		})
	})
}

func (k *kv) deleteConsumer(cmd *cobra.Command, args []string) error {
	return k.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error {
		existed, err := c.DeleteConsumer(ctx, args[0])
		if err == nil && !existed {
			return missingError{errors.Errorf("there is no consumer %q here: %s lists them with their keyspaces", args[0],
				k.ctl("consumer list"))}
		}
		return k.done(cmd, err)
	})
}
