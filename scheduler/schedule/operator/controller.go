package operator

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// Limits are the limits for operators in flight.
type Limits struct {
	// Kind is the maximum number of operators per kind; 0 forbids them.
	Kind [kinds]int
	// AddPeer and RemovePeer are the numbers of peers per minute that may be added to and removed from a store,
	// unless the store has its own limits.
	AddPeer, RemovePeer float64
}

// NoLimits returns limits that delay no operator.
func NoLimits() Limits {
	l := Limits{AddPeer: 1e9, RemovePeer: 1e9}
	for k := range l.Kind {
		l.Kind[k] = 1 << 30
	}
	return l
}

const (
	// resendInterval is the interval at which an order is repeated without a heartbeat.
	resendInterval = 5 * time.Second
	// historyLength is the maximum number of ended operators in memory.
	historyLength = 1000
)

// Controller has the operators in flight, at most one per region.
type Controller struct {
	limits   Limits
	byRegion map[uint64]*Operator
	counts   [kinds]int
	quotas   map[quotaKey]*quota
	repairs  quota    // see repairQuota
	history  []Record // the latest one is the last
	ends     [Replaced + 1]uint64
	// limited counts the operators that a store's limit has delayed, by description.
	limited map[string]uint64
	// influences is nil if it must be recomputed.
	influences Influences
	cl         *cluster.Cluster
	// slow is the time limit of a step that moves data, in addition to the time for the region's size.
	slow time.Duration
}

// NewController returns a controller without operators.
func NewController(cl *cluster.Cluster) *Controller {
	return &Controller{
		byRegion: make(map[uint64]*Operator), quotas: make(map[quotaKey]*quota),
		limited: make(map[string]uint64), cl: cl, slow: slowStep,
	}
}

// SetLimits changes the limits; operators in flight continue.
func (c *Controller) SetLimits(l Limits) { c.limits = l }

// Add accepts all of the operators, or accepts none and returns an error with the reason. An operator
// replaces one with a lower priority.
func (c *Controller) Add(now time.Time, ops ...*Operator) error {
	for _, o := range ops {
		if err := c.check(o, now); err != nil {
			return err
		}
	}
	for _, o := range ops {
		if old := c.byRegion[o.Region]; old != nil {
			old.end(Replaced, "by "+o.Desc, now)
			c.drop(old, now)
		}
	}
	for _, o := range ops {
		r := c.cl.Region(o.Region)
		c.charge(o, r, now)
		o.run.started, o.run.stepStarted = now, now
		c.byRegion[o.Region] = o
		c.counts[o.Kind]++
	}
	c.influences = nil
	return nil
}

func (c *Controller) check(o *Operator, now time.Time) error {
	r := c.cl.Region(o.Region)
	switch {
	case r == nil:
		return errors.Errorf("region %d not found", o.Region)
	case r.Leader == nil:
		return errors.Errorf("region %d: it has no leader", o.Region)
	case r.Meta.RegionEpoch.GetVersion() != o.epoch.GetVersion() ||
		r.Meta.RegionEpoch.GetConfVer() != o.epoch.GetConfVer():
		return errors.Errorf("region %d has changed meanwhile", o.Region)
	case len(o.Steps) == 0:
		return errors.Errorf("region %d: there is nothing to do", o.Region)
	}
	if old := c.byRegion[o.Region]; old != nil && old.Priority >= o.Priority {
		return errors.Errorf("region %d has an operator already: %s", o.Region, old.Desc)
	}
	if o.Kind != Admin && c.counts[o.Kind] >= c.limits.Kind[o.Kind] {
		return errors.Errorf("there are %d operators of kind %s, as many as may be", c.counts[o.Kind], o.Kind)
	}
	if o.Kind != Admin {
		for _, u := range c.uses(o, r, now) {
			if !c.quota(u.quotaKey, now).has(u.cost) {
				c.HeldBack(o.Desc)
				return errors.Errorf("store %d: its limit of %s is reached", u.store, u.direction)
			}
		}
	}
	return nil
}

// Judge examines a region's new report. It returns an order for the region's leader, or nil.
func (c *Controller) Judge(r *cluster.Region, now time.Time) *Order {
	o := c.byRegion[r.ID()]
	if o == nil {
		return nil
	}
	c.influences = nil
	o.judge(r, now)
	if o.ended() {
		c.drop(o, now)
		return nil
	}
	return o.order(r, now)
}

// Gone handles a region that no longer exists in the view: it was merged, or newer regions cover its range.
func (c *Controller) Gone(region uint64, now time.Time) {
	o := c.byRegion[region]
	if o == nil {
		return
	}
	m, merges := o.Steps[min(o.run.at, len(o.Steps)-1)].(Merge)
	switch {
	case !merges || m.Passive:
		o.end(Canceled, "the region is gone", now)
	case !c.tookIn(m):
		// The region was merged into its other neighbour, so the target will never grow.
		o.end(Canceled, "another region took it in", now)
	default:
		o.run.at = len(o.Steps)
		o.end(Success, "", now)
	}
	c.drop(o, now)
}

// tookIn reports whether a merge's target may contain the merged region: the target's range has changed since
// the merge was planned, or the target is gone.
func (c *Controller) tookIn(m Merge) bool {
	to := c.cl.Region(m.To.Id)
	return to == nil || to.Meta.RegionEpoch.GetVersion() > m.To.RegionEpoch.GetVersion()
}

// Cancel ends a region's operator; it returns false if there is none.
func (c *Controller) Cancel(region uint64, why string, now time.Time) bool {
	o := c.byRegion[region]
	if o == nil {
		return false
	}
	o.end(Canceled, why, now)
	c.drop(o, now)
	return true
}

// Tick ends operators that take too long, and returns the orders to repeat. Call it several times per second.
func (c *Controller) Tick(now time.Time) []*Order {
	var commands []*Order
	for _, id := range slices.Sorted(maps.Keys(c.byRegion)) {
		o := c.byRegion[id]
		if o == nil {
			continue // has ended together with its pair
		}
		r := c.cl.Region(id)
		switch {
		case r == nil:
			c.Gone(id, now)
		case c.dead(o, r, now) != "":
			o.end(Canceled, c.dead(o, r, now), now)
			c.drop(o, now)
		case now.Sub(o.run.stepStarted) > c.stepTimeout(o.Steps[o.run.at], r):
			o.end(Timeout, "no report showed the step done in time", now)
			c.drop(o, now)
		case now.Sub(o.run.lastOrderAt) >= resendInterval:
			if command := o.order(r, now); command != nil {
				commands = append(commands, command)
			}
		}
	}
	return commands
}

// dead returns the reason why the store of an operator's current step cannot accept the peer or the
// leadership; empty if it can. For instance, the store is silent: waiting for the step's timeout would delay
// the region's repair.
func (c *Controller) dead(o *Operator, r *cluster.Region, now time.Time) string {
	var to uint64
	leads := false
	switch s := o.Steps[o.run.at].(type) {
	case TransferLeader:
		to, leads = s.To, true
	case AddLearner:
		to = s.Peer.StoreId
	case AddPeer:
		to = s.Peer.StoreId
	default:
		return ""
	}
	s := c.cl.Store(to)
	if s == nil {
		return fmt.Sprintf("store %d is gone", to)
	}
	switch state := s.State(now); {
	case state == cluster.Up, leads && state == cluster.Offline, !leads && state == cluster.Disconnected &&
		r.OnStore(to) != nil:
		return ""
	default:
		return fmt.Sprintf("store %d is %s", to, state)
	}
}

// drop removes an ended operator. If it was half of a merge and failed, drop also removes the other half.
func (c *Controller) drop(o *Operator, now time.Time) {
	if c.byRegion[o.Region] != o {
		return
	}
	delete(c.byRegion, o.Region)
	c.counts[o.Kind]--
	c.influences = nil
	c.ends[o.run.status]++
	if len(c.history) == historyLength {
		c.history = append(c.history[:0:0], c.history[historyLength/2:]...)
	}
	c.history = append(c.history, o.record())
	if o.pair != nil && o.run.status != Success {
		o.pair.end(o.run.status, "the other half of the merge ended", now)
		c.drop(o.pair, now)
	}
}

// Has reports whether a region has an operator.
func (c *Controller) Has(region uint64) bool { return c.byRegion[region] != nil }

// Priority returns the priority of a region's operator; false if there is none.
func (c *Controller) Priority(region uint64) (Priority, bool) {
	o := c.byRegion[region]
	if o == nil {
		return 0, false
	}
	return o.Priority, true
}

// Of returns the current state of a region's operator; false if there is none.
func (c *Controller) Of(region uint64) (Record, bool) {
	o := c.byRegion[region]
	if o == nil {
		return Record{}, false
	}
	return o.record(), true
}

// Last returns a region's operator in flight, or else the last ended one.
func (c *Controller) Last(region uint64) (Record, bool) {
	if rec, ok := c.Of(region); ok {
		return rec, true
	}
	for _, rec := range c.History(0) {
		if rec.Region == region {
			return rec, true
		}
	}
	return Record{}, false
}

// Count returns the number of operators in flight.
func (c *Controller) Count() int { return len(c.byRegion) }

// Running returns the operators in flight, by region.
func (c *Controller) Running() []Record {
	list := make([]Record, 0, len(c.byRegion))
	for _, id := range slices.Sorted(maps.Keys(c.byRegion)) {
		list = append(list, c.byRegion[id].record())
	}
	return list
}

// History returns ended operators, the latest first; all in memory if limit is 0.
func (c *Controller) History(limit int) []Record {
	if limit <= 0 || limit > len(c.history) {
		limit = len(c.history)
	}
	list := slices.Clone(c.history[len(c.history)-limit:])
	slices.Reverse(list)
	return list
}

// EndedSince returns the operators that ended after the first n, the latest first, as far as they are in
// memory. It also returns the current total.
func (c *Controller) EndedSince(n uint64) ([]Record, uint64) {
	all := uint64(0)
	for _, ended := range c.ends {
		all += ended
	}
	if all == n {
		return nil, all
	}
	return c.History(int(all - n)), all
}

// Ended returns the number of operators that have ended with this status.
func (c *Controller) Ended(s Status) uint64 { return c.ends[s] }

// Room returns how many more operators of a kind can be added.
func (c *Controller) Room(k Kind) int { return c.limits.Kind[k] - c.counts[k] }

// Influences returns the changes of stores that the operators in flight will cause. The caller must not
// modify them.
func (c *Controller) Influences() Influences {
	if c.influences == nil {
		c.influences = make(Influences)
		for _, o := range c.byRegion { // order-free: only sums
			if r := c.cl.Region(o.Region); r != nil {
				c.influences.add(r, o.Steps[o.run.at:])
			}
		}
	}
	return c.influences
}
