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

func storeDrainCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "drain STORE",
		Short: "Move the leaders away from a store, and keep them away; its data stays",
		Long: `Move the leaders of all regions away from a store, and wait until it leads none: nothing then waits for it, whatever
is done to its machine. Its replicas stay and are kept up to date. "resume" lets it lead again.

A store that is stopped with SIGTERM does this by itself. This is for work on a machine whose store goes on running.`,
		Example: `  shoal ctl store drain 1
  shoal ctl store resume 1`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			began := time.Now()
			return opts.changeStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) (string, string, error) {
				if _, err := pd.Store(ctx, id); err != nil {
					return "", "", err
				}
				drained, running, err := drainedStores(ctx, pd)
				said := "The store is drained."
				switch {
				case err != nil || slices.Contains(drained, id):
				case running:
					said, err = pd.AddSchedulerStore(ctx, api.EvictLeader, id)
				default:
					said, err = pd.AddScheduler(ctx, api.EvictLeader, []uint64{id})
				}
				if err != nil {
					return "", "", err
				}
				waiting, cancel := opts.interruptible(cmd) // however long it takes
				defer cancel()
				if err := pd.WaitLeadsNothing(waiting, id, func(left string) { cmd.PrintErrln(left) }); err != nil {
					return "", "", errors.Annotatef(err, "store %d keeps being drained; %s ends that", id,
						opts.ctl(fmt.Sprintf("store resume %d", id)))
				}
				return said, fmt.Sprintf("store %d leads nothing after %s; %s lets it lead again", id, brief(time.Since(began)),
					opts.ctl(fmt.Sprintf("store resume %d", id))), nil
			})
		},
	}
}

func storeResumeCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "resume STORE",
		Short:   "Let a store lead regions again, after \"drain\"",
		Example: `  shoal ctl store resume 1`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.changeStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) (string, string, error) {
				if _, err := pd.Store(ctx, id); err != nil {
					return "", "", err
				}
				drained, _, err := drainedStores(ctx, pd)
				if err == nil && !slices.Contains(drained, id) {
					err = errors.Errorf("store %d may lead: it is not drained", id)
				}
				if err != nil {
					return "", "", err
				}
				said, err := pd.RemoveSchedulerStore(ctx, api.EvictLeader, id)
				return said, fmt.Sprintf("store %d may lead again", id), err
			})
		},
	}
}

// drainedStores returns the stores that must not lead regions, and whether the balancer that ensures this
// runs.
func drainedStores(ctx context.Context, pd *pdapi.Client) (stores []uint64, running bool, err error) {
	names, err := pd.Schedulers(ctx, "")
	if err != nil || !slices.Contains(names, api.EvictLeader) {
		return nil, false, err
	}
	cfg, err := pd.BalancerConfig(ctx, api.EvictLeader)
	for id := range cfg.Stores { // order-free: only searched
		stores = append(stores, id)
	}
	return stores, true, err
}
