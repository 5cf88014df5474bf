package ctl

import (
	"context"
	"net/http"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/server/status"
)

func storeCompactCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "compact STORE",
		Short: "Free the disk space of a store's deleted and overwritten data now",
		Long: `Rewrite a store's data without what was deleted or overwritten, and wait until that is done.

A store frees most of this space by itself, within seconds of a large deletion. This command frees the rest. It reads
and writes all tables of the store, which keeps serving, but more slowly. It also works on a full disk.

Old versions of transactions stay until gc has deleted them. --timeout does not limit the compaction; Ctrl-C ends it,
and what is done stays done.`,
		Example: `  shoal ctl store compact 1`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			var servers statusServers
			var store uint64
			err := opts.askStore(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) (err error) {
				if _, err = pd.Store(ctx, id); err != nil {
					return unknown(err, "store", id)
				}
				store = id
				servers, err = findStatusServers(ctx, pd)
				return err
			})
			if err != nil {
				return err
			}
			return opts.compactStore(cmd, servers, store)
		},
	}
}

func (o *options) compactStore(cmd *cobra.Command, servers statusServers, store uint64) error {
	ctx, stop := o.interruptible(cmd) // however long it takes
	defer stop()
	began := time.Now()
	done := struct {
		Store uint64 `json:"store_id"`
		status.Compacted
	}{Store: store}
	cmd.PrintErrf("compacting store %d\n", store)
	switch err := servers.call(ctx, http.MethodPost, store, "/compact", &done.Compacted); {
	case err != nil:
		return o.explain(ctx, err)
	case o.output == asJSON:
		return o.print(cmd.OutOrStdout(), done, nil)
	}
	return o.say(cmd, "", "store %d is compacted after %s: its data took %s, and takes %s", store,
		brief(time.Since(began)), units.BytesSize(float64(done.Before)), units.BytesSize(float64(done.After)))
}
