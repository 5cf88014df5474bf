package closedts

import (
	"context"
	"maps"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// In a cluster of raw keys, only regions with feeds get pairs. A feed stays on its store when the region's
// leader moves, so the new leader does not know of it. Therefore the feed's store requests pairs from the
// leader's store. The request is a CheckLeader that names the regions without a term, which no leader sends.

const (
	// requestEvery is the interval between two requests, and requestLasts how long a leader computes pairs after
	// the last one.
	requestEvery = machine.Instant(closed.Every)
	requestLasts = 5 * requestEvery
)

// watchedRaw returns the regions with feeds on this store or on others. It requests pairs for the feeds of
// this store.
func (c *Service) watchedRaw(ctx context.Context, now machine.Instant) map[uint64]bool {
	c.mu.Lock()
	own, others := slices.Collect(maps.Keys(c.watched)), slices.Collect(maps.Keys(c.requested))
	c.mu.Unlock()
	if now-c.requestedAt >= requestEvery {
		c.requestedAt = now
		c.requestPairs(ctx, own)
	}
	watched := make(map[uint64]bool, len(own)+len(others))
	for _, id := range append(own, others...) {
		watched[id] = true
	}
	return watched
}

// requestPairs requests the pairs of those regions that other stores lead.
func (c *Service) requestPairs(ctx context.Context, regions []uint64) {
	stores := make(map[uint64][]*kvrpcpb.LeaderInfo)
	for _, id := range regions {
		if v := c.View(id); v != nil && !v.IsLeader && v.Leader != nil {
			stores[v.Leader.StoreId] = append(stores[v.Leader.StoreId], &kvrpcpb.LeaderInfo{RegionId: id})
		}
	}
	for id, led := range stores {
		c.post(ctx, []closed.Message{{StoreID: id, Request: &kvrpcpb.CheckLeaderRequest{Regions: led}}})
	}
}

// noteRequests records the regions whose pairs another store requests. The caller holds mu.
func (c *Service) noteRequests(req *kvrpcpb.CheckLeaderRequest) {
	for _, info := range req.Regions {
		if info.Term == 0 && req.Ts == 0 { // with a timestamp, it is a demand
			c.requested[info.RegionId] = c.Clock()
		}
	}
}
