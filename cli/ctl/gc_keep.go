package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func gcKeepCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "keep [DURATION]",
		Short: "Show or set how long old versions stay readable",
		Long: `Show or set how long old versions stay readable, for "kv revert", --at and watches.

The setting takes effect at once, survives restarts, and replaces gc.life-time in
the schedulers' configuration files. The word "default" returns to that value.

A longer time does not bring back what gc has deleted: the past grows from now on.
The stores need disk space for all that is overwritten or deleted within this time.
After a shorter time, the next run of gc deletes the older versions.`,
		Example: `  shoal ctl gc keep
  shoal ctl gc keep 24h
  shoal ctl gc keep default`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			change := (*pdapi.Client).Collection
			if len(args) > 0 {
				keep, err := parseLifeTime(args[0])
				if err != nil {
					return err
				}
				change = func(pd *pdapi.Client, ctx context.Context) (api.GCRun, error) { return pd.SetLifeTime(ctx, keep) }
			}
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				run, err := change(pd, ctx)
				if err != nil {
					return err
				}
				return opts.showLifeTime(ctx, cmd, run)
			})
		},
	}
}

// parseLifeTime returns the argument of pdapi.Client.SetLifeTime for a word of the command line.
func parseLifeTime(word string) (string, error) {
	if word == api.DefaultLifeTime {
		return word, nil
	}
	d, err := form.ParseDuration(word)
	return d.String(), errors.Annotatef(err, "DURATION is %q", word)
}

// lifeTimeOf returns the life time of old versions. It assumes the default if the scheduler reports none,
// like that of a cluster in a program's own process, which runs no gc by itself.
func lifeTimeOf(run api.GCRun) time.Duration {
	if d, err := time.ParseDuration(run.LifeTime); err == nil && d > 0 {
		return d
	}
	return 10 * time.Minute
}

// shownLifeTime is what -o json prints about `gc keep`.
type shownLifeTime struct {
	Seconds float64 `json:"life_time_seconds"`
	// Oldest is the oldest timestamp that can be read; 0 if all can.
	Oldest uint64 `json:"oldest_timestamp"`
}

func (o *options) showLifeTime(ctx context.Context, cmd *cobra.Command, run api.GCRun) error {
	oldest, err := o.oldestTimestamp(ctx, "")
	if err != nil {
		return err
	}
	if run.Collector != nil {
		warnOf(cmd, "a client runs gc, and ignores this setting: see "+o.ctl("gc"))
	}
	if o.output == asJSON {
		return o.print(cmd.OutOrStdout(), shownLifeTime{lifeTimeOf(run).Seconds(), oldest}, nil)
	}
	reach := "the cluster's first write"
	if oldest > 0 {
		reach = fmt.Sprintf("%s, %s ago", form.TimeOf(oldest), brief(timestamp.Elapsed(oldest, run.Timestamp)))
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "gc keeps old versions for %s; the past reaches back to %s\n",
		brief(lifeTimeOf(run)), reach)
	return err
}
