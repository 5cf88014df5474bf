package ctl

import (
	"context"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
)

func leaseCommand(opts *options) *cobra.Command {
	k := &kv{options: opts, chosen: txnKeys}
	cmd := &cobra.Command{
		Use:   "lease",
		Short: "Show and end leases",
		Long: `Show and end leases. A lease deletes its keys when its program stops renewing it.
Programs make leases over HTTP, and "shoal ctl lock" makes one for a command.`,
		Example: `  shoal ctl lease list
  shoal ctl lease show 5f0c1d7e9a3b2c41 --keyspace shop`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions, RunE: help,
	}
	k.flags(cmd)
	cmd.PersistentFlags().StringVar(&k.keyspace, "keyspace", "", keyspaceFlagHelp)
	cmd.AddCommand(
		&cobra.Command{
			Use: "list", Short: "List the leases of a keyspace", Example: "  shoal ctl lease list --keyspace shop",
			Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions, RunE: k.listLeases,
		},
		k.onLease("show", "Show a lease with its keys", k.showLease),
		k.onLease("revoke", "End a lease now, and delete its keys",
			func(ctx context.Context, cmd *cobra.Command, c *kvclient.Client, id lease.ID) error {
				return k.done(cmd, c.Revoke(ctx, id))
			}),
	)
	return cmd
}

// onLease returns a command whose argument is the ID of a lease.
func (k *kv) onLease(name, short string, do func(context.Context, *cobra.Command, *kvclient.Client, lease.ID) error,
) *cobra.Command {
	return &cobra.Command{
		Use: name + " ID", Short: short, Example: "  shoal ctl lease " + name + " 5f0c1d7e9a3b2c41",
		Long:        short + ".\n\nThe exit status is 1 if the lease has ended before, and 2 after any other failure.",
		Annotations: map[string]string{looksUp: "true"},
		Args:        cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := lease.ParseID(args[0])
			if err != nil {
				return err
			}
			err = k.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error { return do(ctx, cmd, c, id) })
			if errcode.Of(err) == errcode.NotFound {
				return missingError{err}
			}
			return err
		},
	}
}

// shownLease is a lease in JSON. Only `lease show` has its keys.
type shownLease struct {
	ID          string `json:"id"`
	TTLSeconds  int64  `json:"ttl_seconds"`
	RemainingMs int64  `json:"remaining_ms"`
	Restored    bool   `json:"restored"`
	Keys        []pair `json:"keys,omitzero"`
}

func leaseJSON(l lease.Info) shownLease {
	return shownLease{
		ID: l.ID.String(), TTLSeconds: int64(l.TTL / time.Second), RemainingMs: l.Remaining.Milliseconds(),
		Restored: l.Restored,
	}
}

func remainingText(l lease.Info) string {
	text := l.Remaining.Round(time.Second / 10).String()
	if l.Restored {
		text += " (restored, not renewable)"
	}
	return text
}

func (k *kv) listLeases(cmd *cobra.Command, _ []string) error {
	return k.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error {
		shown, rows := []shownLease{}, []table.Row(nil)
		for after, more := lease.ID(0), true; more; {
			page, next, err := c.Leases(ctx, after, kvclient.MaxOps)
			if err != nil {
				return err
			}
			for _, l := range page {
				shown, rows = append(shown, leaseJSON(l)), append(rows, table.Row{l.ID.String(), l.TTL, remainingText(l)})
			}
			after, more = next, next != 0
		}
		return k.print(cmd.OutOrStdout(), shown, func(t table.Writer) {
			t.AppendHeader(table.Row{"lease", "ttl", "remaining"})
			t.AppendRows(rows)
			t.SetCaption("%s", form.Count(len(rows), "lease"))
		})
	})
}

func (k *kv) showLease(ctx context.Context, cmd *cobra.Command, c *kvclient.Client, id lease.ID) error {
	l, keys, err := c.Lease(ctx, id)
	if err != nil {
		return err
	}
	shown := leaseJSON(l)
	shown.Keys = make([]pair, len(keys))
	for i, key := range keys {
		if shown.Keys[i], err = k.jsonPair(key, nil); err != nil && k.output == asJSON {
			return err
		}
	}
	return k.print(cmd.OutOrStdout(), shown, func(t table.Writer) {
		t.AppendRows([]table.Row{{"lease", l.ID.String()}, {"ttl", l.TTL}, {"remaining", remainingText(l)}})
		for _, key := range keys {
			t.AppendRow(table.Row{"key", k.out.Show(key)})
		}
	})
}
