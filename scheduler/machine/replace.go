package machine

import (
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// A store that joins empty at the address of a silent one shows that this predecessor is gone. The
// predecessor counts as down at once, so the checkers rebuild its replicas by ordinary changes of members. It
// becomes a tombstone when it has no replicas left.
//
// Nothing is forced, because its volume may only be unmounted. Until it is a tombstone it can register again,
// and then replaces the empty store in turn. A store that brings its data to another store's address replaces
// nothing: after a restart of all machines, two stores may have exchanged their addresses.

// predecessors returns the other stores that are registered at a store's address.
func (t *Term) predecessors(store *metapb.Store) (list []*cluster.Store) {
	for _, s := range t.Cluster.Stores() {
		if s.ID() != store.Id && s.Meta.Address == store.Address && s.Meta.State != metapb.StoreState_Tombstone {
			list = append(list, s)
		}
	}
	return list
}

// replacePredecessors extends the Save of a store's registration, so that it marks the predecessors.
func (t *Term) replacePredecessors(save *Save, store *metapb.Store) {
	for _, s := range t.predecessors(store) {
		if s.Replaced() {
			continue
		}
		self, take := s.Self, save.take
		self.ReplacedBy = store.Id
		save.Ops = append(save.Ops, selfOp(s.ID(), self))
		save.take = func(now time.Time) {
			take(now)
			t.Cluster.DescribeStore(s.ID(), self)
		}
	}
}

// isLeaving reports whether a store becomes a tombstone once it has no replicas. No administrator has given
// a replaced store up, so it stays while some region's members are known only from durable data.
func (t *Term) isLeaving(s *cluster.Store) bool {
	return s.Meta.State == metapb.StoreState_Offline ||
		s.Meta.State == metapb.StoreState_Up && s.Replaced() && t.unreported() == 0
}

// unreported returns the number of regions that have not reported in this term.
func (t *Term) unreported() int { return t.Cluster.RegionCount() - t.Cluster.Heard() }

// CatchUp judges whether a store lacks replicas. It returns nil unless the store is catching up.
func (t *Term) CatchUp(id uint64) *registration.CatchUp {
	s := t.Cluster.Store(id)
	if s == nil || !s.Self.CatchingUp {
		return nil
	}
	return &registration.CatchUp{Missing: t.missingOn(s)}
}

func (t *Term) missingOn(s *cluster.Store) string {
	for _, old := range t.predecessors(s.Meta) {
		if n := t.Cluster.Tally(old.ID()).Regions; n > 0 {
			return fmt.Sprintf("store %d had this address before, and %d of its replicas must still be rebuilt", old.ID(), n)
		}
	}
	if n := t.unreported(); n > 0 {
		return fmt.Sprintf("the leading scheduler has no report from %d of %d regions", n, t.Cluster.RegionCount())
	}
	tally, all := t.Cluster.Tally(s.ID()), t.Cluster.RegionCount()
	if voters := tally.Regions - tally.Learners; voters < all && t.neededByAllRegions(s) {
		return fmt.Sprintf("every region needs a replica on it, and %d of %d have one", voters, all)
	}
	for _, r := range t.Cluster.RegionsOn(s.ID(), cluster.Pending) {
		// Balancing adds learners for hours after a scale-up, and their regions do not need them.
		if r.OnStore(s.ID()).Role != metapb.PeerRole_Learner || r.Voters() < t.settings.config.MaxReplicas {
			return fmt.Sprintf("its replica of region %d waits for data", r.ID())
		}
	}
	return ""
}

// neededByAllRegions reports whether the cluster has so few stores that each region needs a voter on this
// one. Consider a single store that gets two neighbours: these lack no entry, but it cannot be spared yet.
// Placement rules may leave a store empty on purpose, so the result is false with them.
func (t *Term) neededByAllRegions(s *cluster.Store) bool {
	stores := 0
	for _, other := range t.Cluster.Stores() {
		if other.MayComeBack() && !other.Replaced() {
			stores++
		}
	}
	rule := t.settings.config.DefaultRule()
	return len(t.settings.rules) == 0 && stores <= rule.Count && rule.IsolationLevel == "" && rule.Admits(s) &&
		s.Meta.State == metapb.StoreState_Up
}
