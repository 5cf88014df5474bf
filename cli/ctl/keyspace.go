package ctl

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// keyspaceCommand shows and changes the keyspaces.
func keyspaceCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keyspace",
		Short: "Divide the cluster between teams or programs, which do not see each other's keys",
		Long: `Divide the cluster between teams or programs, which do not see each other's keys.

A keyspace has raw keys and keys of transactions. Clients of API version 2 open it
by its name; without a name they use DEFAULT. A cluster that already holds
transactions needs "shoal ctl data keyspaces" first, and one that holds raw keys
cannot have keyspaces.`,
		Example: `  shoal ctl keyspace create shop
  shoal ctl keyspace list
  shoal ctl keyspace limit shop --space 100GiB --requests 5000
  shoal ctl keyspace disable shop
  shoal ctl kv put apples 7 --keyspace shop`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions, RunE: help,
	}
	cmd.AddCommand(
		keyspaceListCommand(opts),
		oneKeyspace(opts, "show", "Show a keyspace", "", (*pdapi.Client).Keyspace),
		keyspaceCreateCommand(opts),
		oneKeyspace(opts, "disable", "Make the stores reject reads and writes of a keyspace",
			`Make the stores reject reads and writes of a keyspace.

Its data remains. Every store knows the change after its next heartbeat, within
about ten seconds. Transactions that have begun to commit can still end.`,
			func(pd *pdapi.Client, ctx context.Context, name string) (api.Keyspace, error) {
				return pd.SetKeyspaceState(ctx, name, api.KeyspaceDisabled)
			}),
		oneKeyspace(opts, "enable", "Make the stores serve a disabled keyspace again", "",
			func(pd *pdapi.Client, ctx context.Context, name string) (api.Keyspace, error) {
				return pd.SetKeyspaceState(ctx, name, api.KeyspaceEnabled)
			}),
		keyspaceLimitCommand(opts), keyspaceDeleteCommand(opts),
	)
	return cmd
}

func keyspaceCreateCommand(opts *options) *cobra.Command {
	var chosen keySet
	cmd := oneKeyspace(opts, "create", "Create a keyspace, and wait until clients can use it",
		`Create a keyspace, and wait until clients can use it.

The name has 1 to 20 letters, digits, - and _. In an unused cluster, this determines
what the cluster holds: keyspaces. If the command fails because a region cannot be
split, run it again.

A keyspace can hold transactions, which Shoal's clients use, and raw keys. In the other
commands, --keyspace selects its transactions while it has no raw keys. Create it with
--txn=false, and they always select its raw keys by default; with --txn, always its
transactions.`,
		func(pd *pdapi.Client, ctx context.Context, name string) (api.Keyspace, error) {
			config := map[string]string{defaultKeys: string(cmp.Or(chosen, newKeys))}
			return pd.CreateConfiguredKeyspace(ctx, api.NewKeyspace{Name: name, Config: config})
		})
	cmd.Example = "  shoal ctl keyspace create shop\n  shoal ctl keyspace create cache --txn=false"
	chosen.addFlag(cmd.Flags(), "let --keyspace always select its transactions by default, or with --txn=false its raw keys")
	return cmd
}

func keyspaceListCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "Show all keyspaces, with their sizes and limits", Example: `  shoal ctl keyspace list`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				all, err := pd.Keyspaces(ctx)
				if err != nil {
					return err
				}
				if opts.output == asTable && len(all) == 0 {
					_, err := fmt.Fprintln(cmd.OutOrStdout(), "the cluster holds data of API version 1, and has no keyspaces")
					return err
				}
				return opts.print(cmd.OutOrStdout(), all, func(t table.Writer) { keyspaceRows(t, all...) })
			})
		},
	}
}

// oneKeyspace returns a command that performs an action on the keyspace with a name, and shows the keyspace.
func oneKeyspace(opts *options, verb, short, long string,
	action func(pd *pdapi.Client, ctx context.Context, name string) (api.Keyspace, error),
) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Long: long, Example: "  shoal ctl keyspace " + verb + " shop",
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(keyspaceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				k, err := action(pd, ctx, args[0])
				if err != nil {
					return err
				}
				return opts.print(cmd.OutOrStdout(), k, func(t table.Writer) { keyspaceFacts(t, k) })
			})
		},
	}
}

func keyspaceRows(t table.Writer, list ...api.Keyspace) {
	head(t, "name", "id>", "state", "since", "size>", "keys>", "regions>", "quota", "limits in each store")
	for _, k := range list {
		t.AppendRow(table.Row{
			k.Name, k.ID, keyspaceState(k), keyspaceSince(k), keyspaceSize(k), k.Usage.Keys, k.Usage.Regions, quotaText(k),
			ratesText(k.Limits),
		})
	}
}

func keyspaceFacts(t table.Writer, k api.Keyspace) {
	facts(t, "name", k.Name, "id", k.ID, "state", keyspaceState(k), "since", keyspaceSince(k), "waits for", k.WaitsFor,
		"size", keyspaceSize(k), "keys", k.Usage.Keys, "regions", k.Usage.Regions, "quota", quotaText(k),
		"limits in each store", ratesText(k.Limits), "default keys", defaultKeysText(k))
}

func defaultKeysText(k api.Keyspace) string {
	return map[keySet]string{txnKeys: "transactions", rawKeys: "raw keys"}[keySet(k.Config[defaultKeys])]
}

func keyspaceState(k api.Keyspace) string {
	switch {
	case k.Creating:
		return "being created"
	case k.State == api.KeyspaceArchived:
		return "being deleted"
	}
	return string(k.State)
}

func keyspaceSince(k api.Keyspace) string {
	if k.StateChangedAt == 0 {
		return ""
	}
	return form.Time(time.Unix(k.StateChangedAt, 0))
}

func keyspaceSize(k api.Keyspace) string {
	size := bytesSize(float64(k.Usage.Size))
	switch {
	case k.Usage == api.KeyspaceUsage{}: // nothing is known yet
		return ""
	case k.Usage.Partial:
		return "at least " + size
	}
	return size
}

func quotaText(k api.Keyspace) string {
	if k.Limits.Space == 0 {
		return ""
	}
	text := fmt.Sprintf("%.0f%% of %s", k.Usage.Percent(k.Limits.Space), bytesSize(float64(k.Limits.Space)))
	if k.Full {
		text += ", full"
	}
	return text
}

// keyspaceNames offers the names of the keyspaces.
func keyspaceNames(ctx context.Context, pd *pdapi.Client) (names []string, err error) {
	all, err := pd.Keyspaces(ctx)
	for _, k := range all {
		names = append(names, k.Name)
	}
	return names, err
}
