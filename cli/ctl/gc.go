package ctl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// gcCommand shows the safe points and starts a gc, which the scheduler carries out.
func gcCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gc",
		Short: "Show which old versions are kept, and delete the others",
		Long: `Show which old versions are kept, and delete the others.

Transactions leave the old values of the keys that they change, for readers of
earlier snapshots. A run of gc has a safe point. First the stores refuse reads and
locks of transactions that began before it, then the scheduler ends these
transactions, and then the stores delete the versions that no transaction can read.

The scheduler runs gc by itself, and "gc keep" sets how much of the past it keeps.
"gc run" runs it now. After a client such as TiDB or JuiceFS has run gc once, only
clients run it. "gc resume" hands it back to the scheduler.`,
		Example: `  shoal ctl gc
  shoal ctl gc keep 24h
  shoal ctl gc run --keep 1h
  shoal ctl gc resume`,
		Args:              onlySubcommands,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error { return opts.showGC(ctx, cmd, pd) })
		},
	}
	cmd.AddCommand(gcKeepCommand(opts), gcRunCommand(opts), gcResumeCommand(opts), gcDropBarrierCommand(opts))
	return cmd
}

// shownGC is what -o json prints about gc.
type shownGC struct {
	api.GCRun
	// Barriers are the timestamps from which services need old versions.
	Barriers []api.Barrier `json:"barriers"`
}

// showGC prints the latest gc, the safe points, and the barriers that hold them back.
func (o *options) showGC(ctx context.Context, cmd *cobra.Command, pd *pdapi.Client) error {
	cluster, err := pd.Cluster(ctx)
	if err != nil {
		return err
	}
	if o.output == asTable && !cluster.Data.HasTransactions() {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "the cluster holds no transactions, and other keys have no old versions")
		return err
	}
	var s shownGC
	if s.GCRun, err = pd.Collection(ctx); err != nil {
		return err
	}
	points, err := pd.SafePoints(ctx)
	if err != nil {
		return err
	}
	s.Barriers = slices.DeleteFunc(points.Barriers, func(c api.Barrier) bool {
		return c.ServiceID == api.GCWorker || c.ExpiredAt < s.Now.Unix()
	})
	return o.print(cmd.OutOrStdout(), s, func(t table.Writer) { gcRows(t, &s) })
}

func gcRows(t table.Writer, s *shownGC) {
	head(t, "what", "timestamp", "")
	row := func(what string, ts uint64, note string) {
		at := "never moved"
		if ts > 0 {
			at = moment(ts, timestamp.Time(ts), timestamp.Time(s.Timestamp))
		}
		t.AppendRow(table.Row{what, at, wrap(note, 44)})
	}
	row("txn safe point", s.Txn, "no transaction begins or reads before it")
	if s.Heard < s.Txn {
		row("known to all stores", s.Heard, "up to here they refuse older readers")
	}
	row("GC safe point", s.GC, "what only older readers need is deleted")
	for _, b := range s.Barriers {
		until := "until it is removed"
		if b.ExpiredAt < s.Now.AddDate(100, 0, 0).Unix() { // time.Unix would overflow
			until = "for another " + brief(time.Unix(b.ExpiredAt, 0).Sub(s.Now))
		}
		row("barrier of "+b.ServiceID, b.SafePoint, "keeps what was there then, "+until)
	}
	if c := s.Collector; c != nil {
		row("latest call of a client", c.Called,
			cmp.Or(c.Client, "a client")+" collects, and the scheduler does not: see shoal ctl gc resume")
	}
	switch {
	case s.Step == api.NotCollected:
		t.SetCaption("no collection since this scheduler leads")
	case s.Step == api.CollectFails:
		t.SetCaption("the latest collection failed: %s", s.Error)
	case s.Step == api.Collected:
		t.SetCaption("the latest collection is done; transactions that it ended: %d%s", s.Ended, s.held())
	case s.Error != "":
		t.SetCaption("a collection is under way: %s, and waits: %s%s", s.Step, s.Error, s.previous())
	default:
		t.SetCaption("a collection is under way: %s%s%s", s.Step, s.held(), s.previous())
	}
}

// previous returns a line with the failure of the previous run, if it failed.
func (s *shownGC) previous() string {
	if s.LastFailure == "" {
		return ""
	}
	return "\nthe previous collection failed: " + s.LastFailure
}

// held names what kept a gc from reaching its target.
func (s *shownGC) held() string {
	if s.HeldBy == "" {
		return ""
	}
	return ", and went only as far as this lets it: " + s.HeldBy
}

func gcRunCommand(opts *options) *cobra.Command {
	var keep time.Duration
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Advance the safe point, so that the stores delete old versions",
		Long: `Advance the safe point, so that the stores delete old versions.

Reads of older snapshots than --keep allows are refused from then on, and
transactions that began before them are rolled back unless they are committed. The
command waits until that is so. This usually takes less than half a minute, and
longer if a store does not answer. The stores then delete old versions in the
background.`,
		Example: `  shoal ctl gc run
  shoal ctl gc run --keep 1h
  shoal ctl gc run --keep 0s -o json`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep > allTimestamps {
				return errors.Errorf("--keep is %s, longer than there are timestamps: there is nothing to give up", keep)
			}
			ctx, stop := opts.interruptible(cmd)
			defer stop()
			pd, err := opts.api()
			if err != nil {
				return err
			}
			if !cmd.Flags().Changed("keep") {
				var run api.GCRun
				run, err = pd.Collection(ctx)
				keep = lifeTimeOf(run)
			}
			if err == nil {
				err = collect(ctx, pd, keep, func(step string) { cmd.PrintErrln(step + " …") })
			}
			if err == nil {
				err = opts.showGC(ctx, cmd, pd)
			}
			return opts.explain(ctx, err)
		},
	}
	cmd.Flags().Var((*days)(&keep), "keep", `how much of the past stays readable (default: as "gc keep" shows)`)
	return cmd
}

func gcResumeCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "resume",
		Short: "Let the scheduler delete old versions again, in place of a client",
		Long: `Let the scheduler delete old versions again, in place of a client.

A client that has run gc may keep more of the past than the scheduler would, or
pause on purpose. So the scheduler leaves gc to it, even if it does not call any
more. After this command the scheduler runs gc again, and keeps as much as
"gc keep" shows, until a client runs gc the next time.`,
		Example: `  shoal ctl gc resume`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				if _, err := pd.ResumeCollecting(ctx); err != nil {
					return err
				}
				return opts.showGC(ctx, cmd, pd)
			})
		},
	}
}
