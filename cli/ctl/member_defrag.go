package ctl

import (
	"context"
	"slices"
	"time"

	"github.com/docker/go-units"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func defragCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "defrag",
		Short: "Give unused space of the schedulers' etcd back to the disk, one scheduler after the other",
		Long: `Give unused space of the schedulers' etcd back to the disk, one scheduler after the other, and the leader last. This
also ends the alarm NOSPACE, if there is room then.

Schedulers do this by themselves when etcd gets near its quota (quota-backend-bytes).`,
		Example:           "  shoal ctl member defrag",
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				group, err := pd.Members(ctx)
				if err != nil {
					return err
				}
				running, cancel := opts.interruptible(cmd) // however long it takes
				defer cancel()
				done, err := defragment(running, pd, group, func(text string) { cmd.PrintErrln(text) })
				if len(done) > 0 {
					err = errors.Join(opts.print(cmd.OutOrStdout(), done, func(t table.Writer) { defragRows(t, done) }), err)
				}
				return err
			})
		},
	}
}

// defragment defragments the members one by one, the leader last. It continues after a member that fails.
func defragment(ctx context.Context, pd *pdapi.Client, group api.Members, tell func(string)) (done []api.Defragmented,
	failed error,
) {
	leads := func(m api.Member) bool { return group.Leader != nil && group.Leader.ID == m.ID }
	slices.SortStableFunc(group.Members, func(a, b api.Member) int { return truth(leads(a)) - truth(leads(b)) })
	for _, m := range group.Members {
		tell("defragmenting " + m.Name)
		d, err := pd.Defragment(ctx, m)
		if err != nil {
			failed = errors.Join(failed, errors.Annotatef(err, "%s is not defragmented", m.Name))
			continue
		}
		done = append(done, d)
	}
	return done, failed
}

func truth(v bool) int {
	if v {
		return 1
	}
	return 0
}

func defragRows(t table.Writer, done []api.Defragmented) {
	head(t, "name", "size before>", "size>", "quota>", "took>", "")
	for _, d := range done {
		note := ""
		if d.After.Full {
			note = "still full: delete data, or raise quota-backend-bytes"
		}
		bytes := func(n int64) string { return units.BytesSize(float64(n)) }
		t.AppendRow(table.Row{
			d.Name, bytes(d.Before.Size), bytes(d.After.Size), bytes(d.After.Quota),
			brief(time.Duration(d.Took * float64(time.Second))), note,
		})
	}
}
