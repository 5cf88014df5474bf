package machine

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// PutStore registers a store, or updates its address, version or labels when it comes back. It returns nil if
// nothing has changed. An error is the reason why the store may not register, for instance a
// *cluster.TombstoneError. self is the store's description of itself.
func (t *Term) PutStore(store *metapb.Store, self registration.Store, at Now) (*Save, error) {
	if !t.Bootstrapped() {
		return nil, ErrNotBootstrapped
	}
	store, self = unmarked(store, self)
	if err := t.Cluster.CheckStore(store, self, at.Now); err != nil {
		return nil, err
	}
	if err := t.checkLevel(store.Id, self); err != nil {
		return nil, err
	}
	claim, err := t.claimData(self.Claims)
	if err != nil {
		return nil, err
	}
	old := t.Cluster.Store(store.Id)
	if err := registration.CheckEngine(old.Labels(), store.Labels); err != nil {
		return nil, err
	}
	var configured map[string]string // nil without labels, as in a saved description
	for _, l := range store.Labels {
		if configured == nil {
			configured = make(map[string]string)
		}
		configured[l.Key] = l.Value
	}
	if old != nil { // a store cannot change what administrators have set
		next := *store
		next.State, next.NodeState, next.PhysicallyDestroyed = old.Meta.State, old.Meta.NodeState,
			old.Meta.PhysicallyDestroyed
		next.Labels = mergeLabels(old.Meta.Labels, store.Labels, old.Self.Labels)
		store = &next
	}
	var known registration.Store
	if old != nil {
		known = old.Self
	}
	self = described(known, self)
	self.Labels = configured
	if old != nil && claim == nil && sameSelf(known, self) && bytes.Equal(mustMarshal(old.Meta), mustMarshal(store)) {
		return nil, nil
	}
	save := &Save{
		Ops: append(claim, storeOp(store, self), selfOp(store.Id, self)),
		take: func(now time.Time) {
			if claim != nil {
				t.data = registration.Data(claim[0].Value)
			}
			t.Cluster.PutStore(store, now)
			t.takeSelf(store.Id, self)
		},
	}
	if old == nil || old.Replaced() && old.Meta.Address == store.Address {
		t.replacePredecessors(save, store)
	}
	return save, nil
}

// changeStore applies a change to a store's meta and saves it.
func (t *Term) changeStore(old *metapb.Store, change func(*metapb.Store)) *Save {
	next := *old
	change(&next)
	return &Save{
		Ops:  []Op{storeOp(&next, t.Cluster.Store(next.Id).Self)},
		take: func(now time.Time) { t.Cluster.PutStore(&next, now) },
	}
}

func (t *Term) liveStore(id uint64) (*metapb.Store, error) {
	if !t.Bootstrapped() {
		return nil, ErrNotBootstrapped
	}
	s := t.Cluster.Store(id)
	if s == nil {
		return nil, errors.Errorf("store %d not found", id)
	}
	if s.Meta.State == metapb.StoreState_Tombstone {
		return nil, &cluster.TombstoneError{Store: s.Meta}
	}
	return s.Meta, nil
}

// DeleteStore begins to drain a store: its regions move away, and once it is empty it becomes a tombstone.
// destroyed means that its machine is permanently lost. DeleteStore returns nil if the store is already being
// drained.
func (t *Term) DeleteStore(id uint64, destroyed bool) (*Save, error) {
	if s := t.Cluster.Store(id); s != nil && s.Replaced() && s.Meta.State == metapb.StoreState_Tombstone {
		return nil, nil // a script that removes a lost store must not fail because the scheduler was faster
	}
	meta, err := t.liveStore(id)
	if err != nil {
		return nil, err
	}
	if meta.State == metapb.StoreState_Offline && (meta.PhysicallyDestroyed || !destroyed) {
		return nil, nil
	}
	return t.changeStore(meta, func(s *metapb.Store) {
		s.State, s.NodeState, s.PhysicallyDestroyed = metapb.StoreState_Offline, metapb.NodeState_Removing,
			s.PhysicallyDestroyed || destroyed
	}), nil
}

// ReviveStore stops the draining of a store; it returns nil if the store is not being drained.
func (t *Term) ReviveStore(id uint64) (*Save, error) {
	meta, err := t.liveStore(id)
	switch {
	case err != nil:
		return nil, err
	case meta.PhysicallyDestroyed:
		return nil, errors.Errorf("store %d was destroyed and cannot come back", id)
	case meta.State == metapb.StoreState_Up:
		return nil, nil
	}
	return t.changeStore(meta, func(s *metapb.Store) {
		s.State, s.NodeState = metapb.StoreState_Up,
			metapb.NodeState_Serving
	}), nil
}

// LabelStore changes labels of a store; an empty value removes a label. With force, it removes all other
// labels. Those of the store's own configuration come back when it registers again.
func (t *Term) LabelStore(id uint64, labels map[string]string, force bool) (*Save, error) {
	meta, err := t.liveStore(id)
	if err != nil {
		return nil, err
	}
	if labels, err = registration.OperatorsLabels(labels, t.Cluster.Store(id).Self.TTL); err != nil {
		return nil, err
	}
	next := relabel(meta.Labels, labels, force)
	if err := registration.CheckEngine(meta.Labels, next); err != nil {
		return nil, err
	}
	return t.changeStore(meta, func(s *metapb.Store) { s.Labels = next }), nil
}

// FinishRemovals makes the next drained or replaced store a tombstone. No region may have a peer on it, and
// the store must report this itself in this term, unless it is silent: it may have a region that no leader
// has reported yet. FinishRemovals returns nil if there is no such store. It also updates the progress of
// the others (progress.go). Call it every UpkeepEvery ticks.
func (t *Term) FinishRemovals(at Now) (*Save, error) {
	t.drains.look(t.Cluster, at.Now)
	if !t.Schedule.Prepared(at.Now) {
		return nil, nil
	}
	for _, s := range t.Cluster.Stores() {
		empty := !s.Heard.IsZero() && s.Stats.RegionCount == 0
		if t.isLeaving(s) && t.Cluster.Tally(s.ID()).Regions == 0 &&
			(empty || s.Silence(at.Now) > cluster.DisconnectedAfter) {
			return t.changeStore(s.Meta, func(m *metapb.Store) {
				m.State, m.NodeState = metapb.StoreState_Tombstone,
					metapb.NodeState_Removed
			}), nil
		}
	}
	return nil, nil
}

// ForgetTombstones deletes the records of tombstones, as many as fit into one Save. It returns nil if there
// are none left; call it until then.
func (t *Term) ForgetTombstones() *Save {
	var gone []uint64
	var ops []Op
	for _, s := range t.Cluster.Stores() {
		if len(gone) < maxForgotten && s.Meta.State == metapb.StoreState_Tombstone && t.Cluster.Tally(s.ID()).Regions == 0 {
			gone = append(gone, s.ID())
			ops = append(ops, Op{Key: storeKey(s.ID())}, Op{Key: storeTuningKey(s.ID())}, Op{Key: selfKey(s.ID())})
		}
	}
	if len(gone) == 0 {
		return nil
	}
	return &Save{Ops: ops, take: func(time.Time) {
		for _, id := range gone {
			t.Cluster.DropStore(id)
			delete(t.settings.tunings, id)
		}
	}}
}

// mergeLabels returns the store's own labels, and those of administrators that have other names. configured
// are the labels that the store's configuration had before.
func mergeLabels(old, own []*metapb.StoreLabel, configured map[string]string) []*metapb.StoreLabel {
	all := slices.Clone(own)
	for _, l := range old {
		if value, ok := configured[l.Key]; ok && value == l.Value {
			continue
		}
		if !slices.ContainsFunc(own, func(o *metapb.StoreLabel) bool { return strings.EqualFold(o.Key, l.Key) }) {
			all = append(all, l)
		}
	}
	return all
}

func relabel(old []*metapb.StoreLabel, labels map[string]string, force bool) []*metapb.StoreLabel {
	all := make(map[string]string)
	if !force {
		for _, l := range old {
			all[l.Key] = l.Value
		}
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		maps.DeleteFunc(all, func(known, _ string) bool { return strings.EqualFold(known, key) })
		all[key] = labels[key]
	}
	var list []*metapb.StoreLabel
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if all[key] != "" {
			list = append(list, &metapb.StoreLabel{Key: key, Value: all[key]})
		}
	}
	return list
}
