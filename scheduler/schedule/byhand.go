package schedule

import (
	"fmt"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// Operators that an administrator requests. Such an operator is urgent, replaces the scheduler's own operator
// for the region, and is not subject to limits. After its end the placement rules apply again.

// ErrNoStep means that a region is already in the requested state.
var ErrNoStep = errors.NewNoStackError(api.NoStep)

// StoreUnfitError is the reason why a store cannot have a peer of a region.
type StoreUnfitError struct {
	Store uint64
	// Unknown is true if there is no such store.
	Unknown bool
	Why     string
}

// Error names the store and the reason.
func (e *StoreUnfitError) Error() string {
	if e.Unknown {
		return fmt.Sprintf("store %d not found", e.Store)
	}
	return fmt.Sprintf("store %d cannot take a peer: %s", e.Store, e.Why)
}

// TransferLeaderTo makes the peer on a store the leader.
func (c *Coordinator) TransferLeaderTo(region, store uint64, now time.Time) error {
	r, err := c.led(region)
	if err != nil {
		return err
	}
	p := r.OnStore(store)
	switch {
	case r.LeaderStore() == store:
		return ErrNoStep
	case p == nil:
		return errors.Errorf("region %d has no peer on store %d", region, store)
	case p.Role != metapb.PeerRole_Voter:
		return errors.Errorf("region %d: the peer on store %d is a %s, and cannot lead", region, store, p.Role)
	}
	return c.ctl.Add(now, transfer("admin-transfer-leader", operator.Urgent, operator.Admin, r, store))
}

// PlaceRegion gives a region exactly these peers. lead is the store that must lead at the end; 0 allows any.
func (c *Coordinator) PlaceRegion(desc string, region uint64, targets []operator.Target, lead uint64,
	now time.Time,
) error {
	r, err := c.led(region)
	if err != nil {
		return err
	}
	return c.place(desc, r, targets, lead, now)
}

// PlacePeer puts a peer with this role on a store. It replaces the peer on the store from, unless that is 0.
func (c *Coordinator) PlacePeer(desc string, region, from, to uint64, role metapb.PeerRole, now time.Time) error {
	r, err := c.led(region)
	if err != nil {
		return err
	}
	if r.OnStore(to) != nil && (from != 0 || !promotes(r, to, role)) {
		return errors.Errorf("region %d already has a peer on store %d", region, to)
	}
	var targets []operator.Target
	found := from == 0
	for _, t := range present(r) {
		switch t.Store {
		case from:
			found, role = true, t.Role
			continue
		case to:
			continue
		}
		targets = append(targets, t)
	}
	if !found {
		return errors.Errorf("region %d has no peer on store %d", region, from)
	}
	return c.place(desc, r, append(targets, operator.Target{Store: to, Role: role}), 0, now)
}

// promotes reports whether a store's peer is a learner that must become a voter.
func promotes(r *cluster.Region, store uint64, role metapb.PeerRole) bool {
	return role == metapb.PeerRole_Voter && r.OnStore(store).Role == metapb.PeerRole_Learner
}

// RemovePeer removes a region's peer from a store.
func (c *Coordinator) RemovePeer(region, store uint64, now time.Time) error {
	r, err := c.led(region)
	if err != nil {
		return err
	}
	if r.OnStore(store) == nil {
		return errors.Errorf("region %d has no peer on store %d", region, store)
	}
	var targets []operator.Target
	for _, t := range present(r) {
		if t.Store != store {
			targets = append(targets, t)
		}
	}
	return c.place("admin-remove-peer", r, targets, 0, now)
}

func (c *Coordinator) place(desc string, r *cluster.Region, targets []operator.Target, lead uint64,
	now time.Time,
) error {
	voters := false
	for _, t := range targets {
		voters = voters || t.Role == metapb.PeerRole_Voter
		if r.OnStore(t.Store) != nil {
			continue
		}
		s := c.cl.Store(t.Store)
		if s == nil {
			return &StoreUnfitError{Store: t.Store, Unknown: true}
		}
		if state := s.State(now); state != cluster.Up {
			return &StoreUnfitError{Store: t.Store, Why: fmt.Sprintf("it is %s", state)}
		}
	}
	if !voters {
		return errors.New("cannot create operator: target peers have no voter")
	}
	opts := c.options()
	opts.Lead = lead
	steps, err := operator.Build(r, targets, opts)
	if err != nil {
		return err
	}
	if len(steps) == 0 {
		return ErrNoStep
	}
	return c.ctl.Add(now, operator.New(desc, fmt.Sprintf("to %s", describe(targets)), operator.Admin, operator.Urgent, r,
		steps...))
}

func describe(targets []operator.Target) string {
	text := "stores ["
	for i, t := range targets {
		if i > 0 {
			text += ", "
		}
		text += fmt.Sprint(t.Store)
		if t.Role == metapb.PeerRole_Learner {
			text += " (learner)"
		}
	}
	return text + "]"
}

// MergeRegions merges a region into its neighbour.
func (c *Coordinator) MergeRegions(from, to uint64, now time.Time) error {
	source, err := c.led(from)
	if err != nil {
		return err
	}
	target, err := c.led(to)
	if err != nil {
		return err
	}
	left, right := source, target
	if c.cl.RegionAfter(target) == source {
		left, right = target, source
	}
	if c.cl.RegionAfter(left) != right {
		return errors.Errorf("regions %d and %d are not adjacent", from, to)
	}
	if bounds := c.divisions(left.Meta.StartKey, right.Meta.EndKey); len(bounds) > 0 {
		return errors.Errorf("regions %d and %d cannot be merged: other placement rules hold, or another keyspace begins, "+
			"from %v on", from, to, userdata.Key(bounds[0]))
	}
	return c.Merge(source, target, operator.Admin, operator.Urgent, now)
}

// SplitRegion splits a region at keys, or in the middle if there are none.
func (c *Coordinator) SplitRegion(region uint64, keys [][]byte, now time.Time) error {
	r, err := c.led(region)
	if err != nil {
		return err
	}
	if err := c.CheckBoundaries(keys); err != nil {
		return err
	}
	for _, key := range keys {
		if c.cl.RegionOf(key) != r || string(key) == string(r.Meta.StartKey) {
			return errors.Errorf("region %d cannot be split at %v: it must lie inside the region, above its first key",
				region, userdata.Key(key))
		}
	}
	if len(keys) > 0 {
		_, err := c.Split(keys, now)
		return err
	}
	step := operator.Split{Start: r.Meta.StartKey, End: r.Meta.EndKey}
	return c.ctl.Add(now, operator.New("admin-split-region", fmt.Sprintf("split: region %d in the middle", region),
		operator.Admin, operator.Urgent, r, step))
}
