package schedule

import (
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// maxMergedFactor limits the size of a merged region, as a multiple of the size that counts as small.
const maxMergedFactor = 4

// busyTogether is the traffic per second above which two neighbours are not merged. It must stay well below
// the load at which stores split a region (split.qps-threshold and split.byte-threshold, 3,000 requests and
// 30 MiB). Otherwise regions would be merged and split repeatedly (P7).
var busyTogether = cluster.Sum{Bytes: 10 << 20, Keys: 1000}

// checkCut merges a region with the one before it, whatever their size, if no region may begin there: the
// boundary may be between the versions of a key, and then nobody can commit the key. Earlier releases could
// split a busy region in this way. This merge is a repair, so the limit for merges does not delay it.
// checkCut returns false if the region begins at a valid key.
func (c *Coordinator) checkCut(r *cluster.Region, now time.Time) bool {
	if c.boundary(r.Meta.StartKey) == nil {
		return false
	}
	before := c.cl.RegionBefore(r.Meta.StartKey)
	if before == nil || c.ctl.Has(r.ID()) || !c.Prepared(now) || !c.settled(r) || !c.settled(before) {
		return true
	}
	if err := c.Merge(r, before, operator.Replica, operator.High, now); err != nil {
		c.reasons.note(r.ID(), "merge-checker", err.Error(), now)
	}
	return true
}

// PauseMerges stops the merging of small regions until the given time. Like the pause of a balancer, it ends
// with the term.
func (c *Coordinator) PauseMerges(until time.Time) { c.mergesPaused = until }

// MergesPausedUntil returns the end of the latest pause of merges.
func (c *Coordinator) MergesPausedUntil() time.Time { return c.mergesPaused }

// checkMerge merges a very small region with a neighbour, unless one of them was split recently or they have
// much traffic. The parts of a split for load need not be small: they are merged again when the load is gone.
func (c *Coordinator) checkMerge(r *cluster.Region, now time.Time) {
	if now.Before(c.mergesPaused) {
		return
	}
	interval := time.Duration(c.cfg.SplitMergeInterval)
	if c.cfg.MaxMergeRegionSize == 0 || c.cfg.MergeScheduleLimit == 0 || now.Sub(c.born) < interval || !c.Prepared(now) ||
		c.ctl.Room(operator.MergeRegions) < 2 || c.ctl.Has(r.ID()) {
		return
	}
	if !c.small(r) && !c.hotBoundaries[string(r.Meta.EndKey)] || !c.mergeable(r, now) {
		return
	}
	var best *cluster.Region
	neighbours := []*cluster.Region{c.cl.RegionAfter(r)}
	if !c.cfg.EnableOneWayMerge {
		neighbours = append(neighbours, c.cl.RegionBefore(r.Meta.StartKey))
	}
	for _, n := range neighbours {
		if n != nil && c.mergeable(n, now) && c.fits(r, n) && !busy(r, n) && (best == nil || n.Load.Size < best.Load.Size) {
			best = n
		}
	}
	if best == nil {
		return
	}
	if err := c.Merge(r, best, operator.MergeRegions, operator.Low, now); err != nil {
		c.reasons.note(r.ID(), "merge-checker", err.Error(), now)
	}
}

func (c *Coordinator) small(r *cluster.Region) bool {
	size, keys := c.cfg.Small()
	return r.Load.Size <= size && r.Load.Keys <= keys
}

// mergeable reports whether a region is healthy, has not changed for some time, and is not needed to spread
// the load.
func (c *Coordinator) mergeable(r *cluster.Region, now time.Time) bool {
	at, split := c.split[r.ID()]
	return (!split || now.Sub(at) >= time.Duration(c.cfg.SplitMergeInterval)) && !c.needsItsBoundaries(r) && c.settled(r)
}

// busy reports whether two regions have too much traffic to be merged.
func busy(a, b *cluster.Region) bool {
	var bytes, keys int64
	for _, f := range []cluster.Rate{a.Flow.Read, a.Flow.Write, b.Flow.Read, b.Flow.Write} {
		bytes, keys = bytes+int64(f.Bytes), keys+int64(f.Keys)
	}
	return bytes >= busyTogether.Bytes || keys >= busyTogether.Keys
}

// fits reports whether two neighbours may be merged: the same rules apply to both, and the result is far
// below the size at which regions are split.
func (c *Coordinator) fits(a, b *cluster.Region) bool {
	if c.nearSplit(b, a.Load.Size+b.Load.Size, a.Load.Keys+b.Load.Keys) {
		return false
	}
	left, right := a, b
	if string(b.Meta.EndKey) == string(a.Meta.StartKey) && len(a.Meta.StartKey) > 0 {
		left, right = b, a
	}
	size, keys := c.cfg.Small()
	staysSmall := c.small(a) && a.Load.Size+b.Load.Size <= maxMergedFactor*size &&
		a.Load.Keys+b.Load.Keys <= maxMergedFactor*keys
	if !staysSmall && !c.hotBoundaries[string(left.Meta.EndKey)] {
		return false
	}
	return len(c.divisions(left.Meta.StartKey, right.Meta.EndKey)) == 0 &&
		len(left.Meta.Peers) == len(right.Meta.Peers)
}

// nearSplit reports whether a store of a region would soon split it, if it had this size. Such regions would
// be merged and split repeatedly (P7). The margin is a quarter, because sizes are estimates.
func (c *Coordinator) nearSplit(r *cluster.Region, size, keys uint64) bool {
	near := func(n, limit uint64) bool { return limit > 0 && n > limit-limit/4 }
	return slices.ContainsFunc(r.Meta.Peers, func(p *metapb.Peer) bool {
		s := c.cl.Store(p.StoreId)
		return s != nil && (near(size, s.Self.RegionMaxSize) || near(keys, s.Self.RegionMaxKeys))
	})
}

// Merge merges a region into its neighbour. First it moves the region's peers to the neighbour's stores.
func (c *Coordinator) Merge(from, to *cluster.Region, kind operator.Kind, priority operator.Priority,
	now time.Time,
) error {
	// A store that is cut off only from the schedulers has healthy replicas. A new peer there would cancel the
	// merge, and would be removed and added again without end.
	for _, p := range to.Meta.Peers {
		s := c.cl.Store(p.StoreId)
		if s != nil && s.Silent(now) && region.FindPeerOn(from.Meta, p.StoreId) == nil {
			return errors.Errorf("region %d would have to move to store %d, which does not report", from.ID(), p.StoreId)
		}
	}
	steps, err := operator.Build(from, present(to), c.options())
	if err != nil {
		return err
	}
	brief := fmt.Sprintf("merge: region %d to %d", from.ID(), to.ID())
	steps = append(slices.Clip(steps), operator.Merge{From: from.Meta, To: to.Meta})
	a := operator.New("merge-region", brief, kind, priority, from, steps...)
	b := operator.New("merge-region", brief, kind, priority, to,
		operator.Merge{From: from.Meta, To: to.Meta, Passive: true})
	operator.Pair(a, b)
	return c.ctl.Add(now, a, b)
}
