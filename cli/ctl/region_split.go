package ctl

import (
	"context"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// splitCommand asks the store that leads a region to split it.
func splitCommand(opts *options, f *forms) *cobra.Command {
	var in scope
	cmd := &cobra.Command{
		Use:   "split ID [KEY...]",
		Short: "Divide a region at keys, or in the middle",
		Long: "Asks the store that leads a region to divide it at keys, which must lie in the region, or in the middle of what it holds. " +
			"The region keeps its id and its last part; the answer shows all parts. (`shoal ctl operator add split-region` has the scheduler do it, and does not wait.)\n\n" +
			"In an unused cluster, the keys are those of transactions. With --txn=false they are raw keys, and it will hold raw data.",
		Example: `  shoal ctl region split 12
  shoal ctl region split 12 user3000 user6000
  shoal ctl region split 12 7573 --read-as hex
  shoal ctl region split 2 user3000 user6000 --txn=false`,
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: opts.complete(regionIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			keys, err := f.parse(args[1:])
			if err != nil {
				return err
			}
			return opts.ask(cmd, args[:1], func(ctx context.Context, pd *pdapi.Client, id uint64) error {
				space, err := opts.spaceToDivide(ctx, in)
				if err != nil {
					return err
				}
				out, err := in.narrow(ctx, opts, borderForm{KeyForm: f.out, keySpace: space})
				if err != nil {
					return err
				}
				if keys, err = in.keys(ctx, opts, keys...); err != nil {
					return err
				}
				parts, err := splitRegion(ctx, pd, id, keys, out)
				if err != nil {
					return err
				}
				return opts.print(cmd.OutOrStdout(), out.regions(parts), func(t table.Writer) { partRows(t, parts, out) })
			})
		},
	}
	in.flags(cmd)
	return cmd
}

// splitAgain is the pause before a split asks the scheduler again for the region's leader.
const splitAgain = 100 * time.Millisecond

// splitRegion splits a region with its current range. While the scheduler does not know the region's last
// change or its leader, the store refuses the split, and splitRegion tries again.
func splitRegion(ctx context.Context, pd *pdapi.Client, id uint64, keys [][]byte, f borderForm) ([]api.Region,
	error,
) {
	for {
		store, answer, err := trySplit(ctx, pd, id, keys, f.keySpace)
		if err != nil {
			return nil, err
		}
		refused := answer.RegionError
		if refused == nil {
			return partsOf(answer), nil
		}
		reason := errors.Errorf("store %d: %s", store, refused.Message)
		if r := refused.KeyNotInRegion; r != nil {
			reason = errors.Errorf("key %s is not in region %d, from %s to %s", f.show(r.Key, "'"), id,
				f.cell(r.StartKey, "first"), f.cell(r.EndKey, "last"))
		}
		if refused.EpochNotMatch == nil && refused.NotLeader == nil {
			return nil, reason
		}
		noteRefusal(ctx, reason)
		if !wait.Sleep(ctx, splitAgain) {
			return nil, ctx.Err()
		}
	}
}

// trySplit sends the split to the store that leads the region according to the scheduler.
func trySplit(ctx context.Context, pd *pdapi.Client, id uint64, keys [][]byte, space keySpace) (uint64,
	*kvrpcpb.SplitRegionResponse, error,
) {
	r, err := ledRegion(ctx, pd, id)
	if err != nil {
		return 0, nil, err
	}
	store, err := pd.Store(ctx, r.Leader.StoreID)
	if err != nil {
		return 0, nil, err
	}
	conn, err := rpc.Dial(store.Store.Address, pd.Security())
	if err != nil {
		return 0, nil, err
	}
	defer conn.Close() // no call is under way
	answer, err := tikvpb.NewTikvClient(conn).SplitRegion(ctx, &kvrpcpb.SplitRegionRequest{
		Context: &kvrpcpb.Context{
			RegionId: id, RegionEpoch: &metapb.RegionEpoch{ConfVer: r.Epoch.ConfVer, Version: r.Epoch.Version},
			Peer: &metapb.Peer{Id: r.Leader.ID, StoreId: r.Leader.StoreID},
		},
		SplitKeys: keys, IsRawKv: !space.data.HasTransactions(), // the store takes users' keys
	})
	return r.Leader.StoreID, answer, errors.Annotatef(err, "store %d", r.Leader.StoreID)
}

// ledRegion returns a region that has a leader. It waits for the end of an election, and for the first leader
// of a new region.
func ledRegion(ctx context.Context, pd *pdapi.Client, id uint64) (api.Region, error) {
	for {
		r, err := pd.Region(ctx, id)
		switch {
		case err != nil:
			return r, unknown(err, "region", id)
		case r.Leader != nil && r.Leader.StoreID != 0:
			return r, nil
		case !wait.Sleep(ctx, splitAgain):
			return r, errors.Errorf("region %d has no leader now", id)
		}
	}
}

func partsOf(answer *kvrpcpb.SplitRegionResponse) (parts []api.Region) {
	for _, p := range answer.Regions {
		part := api.Region{ID: p.Id, StartKey: p.StartKey, EndKey: p.EndKey}
		part.Epoch.ConfVer, part.Epoch.Version = p.RegionEpoch.ConfVer, p.RegionEpoch.Version
		for _, q := range p.Peers {
			part.Peers = append(part.Peers, api.Peer{ID: q.Id, StoreID: q.StoreId})
		}
		parts = append(parts, part)
	}
	return parts
}

// partRows prints the new regions. Their leaders and sizes are not known yet.
func partRows(t table.Writer, parts []api.Region, f borderForm) {
	head(t, "id>", "start", "end", "on stores")
	for _, r := range parts {
		var stores []uint64
		for _, p := range r.Peers {
			stores = append(stores, p.StoreID)
		}
		t.AppendRow(table.Row{r.ID, f.cell(r.StartKey, "first"), f.cell(r.EndKey, "last"), list(stores)})
	}
}
