package ctl

import (
	"context"
	"fmt"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func upgradeCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show which builds the cluster runs, and finish an upgrade",
		Long: `Show which builds the cluster runs, and what waits until all of them are upgraded.

Schedulers are upgraded first, then the stores, one after the other, and each can go
back until the upgrade is finished: each build reports which feature level it knows, and
what only some of them know is not used.`,
		Example: `  shoal ctl upgrade
  shoal ctl upgrade -o json
  shoal ctl upgrade finish`,
		Args:              onlySubcommands,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				u, err := pd.Upgrade(ctx)
				if err != nil {
					return err
				}
				if opts.output != asJSON {
					if _, err := fmt.Fprint(cmd.OutOrStdout(), opts.upgradeVerdict(&u)); err != nil {
						return err
					}
				}
				return opts.print(cmd.OutOrStdout(), shown[shownUpgrade](u), func(t table.Writer) { upgradeRows(t, &u) })
			})
		},
	}
	cmd.AddCommand(upgradeFinishCommand(opts))
	return cmd
}

// upgradeVerdict describes the state of the upgrade and the next step.
func (o *options) upgradeVerdict(u *api.Upgrade) string {
	if u.Finished >= u.Level {
		return wrap(fmt.Sprintf("The upgrade to feature level %d is finished; no build below it may join.", u.Finished),
			longestLine) + "\n"
	}
	if len(u.Missing) == 0 {
		return wrap(fmt.Sprintf("All stores and schedulers know feature level %d. %s finishes the upgrade; until then each of them can go back.",
			u.Level, o.ctl("upgrade finish")), longestLine) + "\n"
	}
	text := wrap(fmt.Sprintf("The cluster is between two releases: not everything knows feature level %d.", u.Level),
		longestLine) + "\n"
	for _, m := range u.Missing {
		text += point(m + ".")
	}
	return text
}

func upgradeRows(t table.Writer, u *api.Upgrade) {
	head(t, "what", "at", "state", "release", "build", "level>")
	for _, s := range u.Stores {
		t.AppendRow(table.Row{fmt.Sprintf("store %d", s.ID), s.Address, s.State, s.Release, s.Build, s.Level})
	}
	for _, s := range u.Schedulers {
		row := table.Row{"scheduler " + s.Name, strings.Join(s.ClientURLs, ", "), "no answer", "", "", ""}
		if s.Level != nil {
			row[2], row[3], row[5] = "Up", s.Release, *s.Level
		}
		t.AppendRow(row)
	}
	for _, f := range u.Waiting {
		t.AppendRow(table.Row{"waiting: " + f.Name, "", f.Why, "", "", f.Level})
	}
}

func upgradeFinishCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "finish",
		Short: "Finish the upgrade: use all new features; earlier builds can no longer join",
		Long: `Finish the upgrade: use all new features; earlier builds can no longer join.

It is refused until every store and scheduler runs the new build. Afterwards an
earlier build may not join any more, since it could not read what is written.`,
		Example: `  shoal ctl upgrade finish`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				said, err := pd.FinishUpgrade(ctx)
				if err != nil {
					return err
				}
				return opts.say(cmd, said, "the upgrade is finished: stores and schedulers of earlier builds may not join any more")
			})
		},
	}
}
