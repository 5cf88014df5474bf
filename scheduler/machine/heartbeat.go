package machine

import (
	"bytes"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/oracle"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// RegionHeartbeat processes a leader's report. It returns an order for the leader, or nil. An error is the
// reason why the report was rejected, for instance a *cluster.StaleError.
func (t *Term) RegionHeartbeat(r *cluster.Region, at Now) (*operator.Order, error) {
	if err := t.checkReport(r); err != nil {
		return nil, err
	}
	change, err := t.Cluster.CheckRegion(r)
	if err != nil {
		return nil, err
	}
	t.now = at
	old := t.Cluster.Region(r.ID())
	shrank := isPart(r, old)
	r.Reported = at.Now
	r.NoteProbing(old, at.Now)
	t.Cluster.PutRegion(r, change)
	t.behind.changed(r, change)
	t.noteRegions(r, old, change)
	return t.Schedule.Heartbeat(r, shrank, change, at.Now), nil
}

// isPart reports whether a region is a part of old after a split: old with a smaller range, or a new region.
func isPart(r, old *cluster.Region) bool {
	if old == nil {
		return true
	}
	return bytes.Compare(r.Meta.StartKey, old.Meta.StartKey) > 0 ||
		len(r.Meta.EndKey) > 0 && (len(old.Meta.EndKey) == 0 || bytes.Compare(r.Meta.EndKey, old.Meta.EndKey) < 0)
}

// checkReport checks a report alone, and that its store is known.
func (t *Term) checkReport(r *cluster.Region) error {
	region, leader := r.Meta, r.Leader
	switch {
	case !t.Bootstrapped():
		return ErrNotBootstrapped
	case region.GetId() == 0:
		return errors.Errorf("invalid request region, %v", region)
	case leader.GetId() == 0 || leader.GetStoreId() == 0:
		return errors.Errorf("invalid request leader, %v", leader)
	case region.RegionEpoch == nil:
		return errors.Errorf("region %d reports no epoch", region.Id)
	case len(region.EndKey) > 0 && bytes.Compare(region.StartKey, region.EndKey) >= 0:
		return errors.Errorf("region %d reports an empty range", region.Id)
	case t.Cluster.Store(leader.StoreId) == nil:
		return errors.Errorf(errtext.InvalidStoreID, leader.StoreId)
	}
	return nil
}

// StoreHeartbeat processes a store's state and its description of itself. It returns a Save if the
// description is new. An error is the reason why the store may not report, for instance a
// *cluster.TombstoneError or *cluster.ReplacedError.
func (t *Term) StoreHeartbeat(id uint64, stats cluster.StoreStats, self registration.Store, at Now) (*Save, error) {
	if !t.Bootstrapped() {
		return nil, ErrNotBootstrapped
	}
	store := t.Cluster.Store(id)
	switch {
	case store == nil:
		return nil, errors.Errorf("store %d not found", id)
	case store.Meta.State == metapb.StoreState_Tombstone:
		return nil, &cluster.TombstoneError{Store: store.Meta}
	}
	if err := t.checkLevel(id, self); err != nil {
		return nil, err
	}
	if err := store.CheckBoot(&self); err != nil {
		return nil, err
	}
	t.Cluster.HearStore(id, stats, at.Now, at.Wall)
	return t.describe(id, self), nil
}

// TickEvery is the interval of Tick, and UpkeepEvery the number of ticks between two calls of FinishRemovals.
const (
	TickEvery   = 100 * time.Millisecond
	UpkeepEvery = 10
)

// Tick runs the balancers. It returns orders for leaders that do not wait for the next heartbeat.
func (t *Term) Tick(at Now) []*operator.Order {
	if !t.Bootstrapped() {
		return nil
	}
	t.now = at
	if t.dataChanges() {
		return t.Schedule.Operators().Tick(at.Now)
	}
	commands := t.Schedule.Tick(at.Now)
	t.watch()
	return commands
}

// newID takes one of the reserved ids for the current decision.
func (t *Term) newID() (uint64, bool) {
	g := t.ids.Next(1)
	return g.First, g.Verdict == oracle.Granted
}
