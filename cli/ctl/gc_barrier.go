package ctl

import (
	"context"
	"slices"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func gcDropBarrierCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "drop-barrier NAME",
		Short: "Stop keeping old versions for a watcher, a backup or another service",
		Long: `Stop keeping old versions for a watcher, a backup or another service.

"shoal ctl gc" lists the barriers with their names. Once gc has deleted the versions,
their service cannot continue where it was. A service that still runs sets its
barrier again within a minute: stop it first, or run "shoal ctl gc run" at once.`,
		Example: `  shoal ctl gc drop-barrier watch-indexer`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				points, err := pd.SafePoints(ctx)
				if err != nil {
					return err
				}
				if !slices.ContainsFunc(points.Barriers, func(b api.Barrier) bool { return b.ServiceID == args[0] }) {
					return errors.Errorf("there is no barrier %q: %s lists them", args[0], opts.ctl("gc"))
				}
				if err := pd.DropBarrier(ctx, args[0]); err != nil {
					return err
				}
				return opts.showGC(ctx, cmd, pd)
			})
		},
	}
}
