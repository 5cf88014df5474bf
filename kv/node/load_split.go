package node

import (
	"context"

	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
)

// splitByLoad starts the splitter, or changes its thresholds. Without thresholds it only examines the busiest
// regions for the scheduler.
func (n *Node) splitByLoad(c *config.Split) {
	if n.splitter != nil {
		n.splitter.Close()
	}
	var limits traffic.Thresholds
	if c.Enabled {
		limits = traffic.Thresholds{QPS: c.QPSThreshold, Bytes: uint64(c.ByteThreshold)}
	}
	n.splitter = traffic.NewSplitter(n.traffic, limits, n.splitBusy)
	n.splitter.Start()
}

// splitBusy splits a busy region if the scheduler expects that another store can take a part of the load. It
// runs on the splitter's goroutine.
func (n *Node) splitBusy(ctx context.Context, r *metapb.Region, key []byte) {
	ids, err := n.cp.AskLoadSplit(ctx, r)
	if err != nil {
		n.logger.Info("a busy region is not split", zap.Uint64("region", r.Id), zap.Error(err))
		return
	}
	n.logger.Info("a busy region shall be split", zap.Uint64("region", r.Id), zap.Stringer("at", userdata.Key(key)))
	n.store.Admin(&machine.AdminRequest{
		RegionID: r.Id, Epoch: r.RegionEpoch, Op: machine.Split{
			Keys: [][]byte{key}, IDs: []machine.SplitID{{RegionID: ids.NewRegionId, PeerIDs: ids.NewPeerIds}},
		},
		Done: func(err error) {
			if err != nil {
				n.logger.Info("a busy region was not split", zap.Uint64("region", r.Id), zap.Error(err))
			}
		},
	})
}
