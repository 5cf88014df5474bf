package operator

import (
	"cmp"
	"maps"
	"math"
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// quota is the number of peers that may still be added or removed. The zero value is a full quota.
type quota struct {
	available float64
	at        time.Time
}

// refill adds the peers that the rate allows since the last call. The quota holds at most what the rate
// allows in the time burst, or one peer if that is more.
func (q *quota) refill(perMinute float64, burst time.Duration, now time.Time) {
	most := max(1, perMinute*burst.Minutes())
	if q.at.IsZero() {
		q.available = most
	} else {
		q.available = min(most, q.available+perMinute*now.Sub(q.at).Minutes())
	}
	q.at = now
}

const (
	// storeBurst is the time for which a store's unused quota accumulates.
	storeBurst = 15 * time.Second
	// repairBurst is that time for the quota of repairs. It is the interval of the coordinator's ticks.
	repairBurst = 100 * time.Millisecond
	// repairHeadroom is the rate of that quota, as a multiple of the sum of the stores' limits.
	repairHeadroom = 2
	// freeSize is the size below which a region's peers need no quota.
	freeSize = 1 << 20
)

type quotaKey struct {
	store     uint64
	direction movement
}

type movement uint8

const (
	adding movement = iota
	removing
)

// String returns the movement's name as in PD's tools.
func (m movement) String() string { return [...]string{"add-peer", "remove-peer"}[m] }

// use is the part of a store's quota that an operator needs.
type use struct {
	quotaKey
	cost float64
}

// uses returns the quotas that an operator needs. Peers of nearly empty regions are free.
func (c *Controller) uses(o *Operator, r *cluster.Region, now time.Time) []use {
	if r.Load.Size < freeSize {
		return nil
	}
	var list []use
	for _, s := range o.Steps {
		switch s := s.(type) {
		case AddLearner:
			list = append(list, use{quotaKey{s.Peer.StoreId, adding}, 1})
		case AddPeer:
			list = append(list, use{quotaKey{s.Peer.StoreId, adding}, 1})
		case RemovePeer:
			if !c.removesFreely(s.Peer.StoreId, now) {
				list = append(list, use{quotaKey{s.Peer.StoreId, removing}, 1})
			}
		}
	}
	return list
}

// removesFreely reports whether a store's limit of removals does not apply. It protects the store's disk, and
// a dead store deletes nothing. So only the limits of the living stores slow a repair down.
func (c *Controller) removesFreely(store uint64, now time.Time) bool {
	s := c.cl.Store(store)
	return s == nil || s.Silent(now)
}

func (c *Controller) charge(o *Operator, r *cluster.Region, now time.Time) {
	for _, u := range c.uses(o, r, now) {
		c.quota(u.quotaKey, now).available -= u.cost
		if o.Kind == Replica && u.direction == adding {
			c.repairQuota(now).available -= u.cost
		}
	}
}

// perMinute returns a store's limit.
func (c *Controller) perMinute(k quotaKey) float64 {
	var own cluster.Tuning
	if s := c.cl.Store(k.store); s != nil {
		own = s.Tuning
	}
	if k.direction == removing {
		return cmp.Or(own.RemovePeer, c.limits.RemovePeer)
	}
	return cmp.Or(own.AddPeer, c.limits.AddPeer)
}

// quota returns a store's current quota.
func (c *Controller) quota(k quotaKey, now time.Time) *quota {
	q := c.quotas[k]
	if q == nil {
		q = new(quota)
		c.quotas[k] = q
	}
	q.refill(c.perMinute(k), storeBurst, now)
	return q
}

// repairQuota returns the quota that spreads the beginnings of repairs over time. All regions of a lost store
// need their repair at the same moment. With the stores' quotas alone, each store would then send and receive
// several snapshots at once, and its clients would wait. This quota grows faster than the sum of the stores'
// quotas, so the stores' limits still decide how long a large repair takes.
func (c *Controller) repairQuota(now time.Time) *quota {
	var sum float64
	for _, s := range c.cl.Stores() {
		if s.State(now) == cluster.Up {
			sum += c.perMinute(quotaKey{s.ID(), adding})
		}
	}
	c.repairs.refill(min(repairHeadroom*sum, math.MaxFloat64), repairBurst, now) // infinity times 0 is NaN
	return &c.repairs
}

func (q *quota) has(cost float64) bool { return q.available >= cost }

// MayAdd reports whether a store's limit allows another peer of a region.
func (c *Controller) MayAdd(store uint64, r *cluster.Region, now time.Time) bool {
	return r.Load.Size < freeSize || c.quota(quotaKey{store, adding}, now).has(1)
}

// MayRemove reports whether a store's limit allows the removal of a region's peer.
func (c *Controller) MayRemove(store uint64, r *cluster.Region, now time.Time) bool {
	return r.Load.Size < freeSize || c.removesFreely(store, now) || c.quota(quotaKey{store, removing}, now).has(1)
}

// MayRepair reports whether the quota of repairs allows a region's repair to begin now.
func (c *Controller) MayRepair(r *cluster.Region, now time.Time) bool {
	return r.Load.Size < freeSize || c.repairQuota(now).has(1)
}

// HeldBack counts an operator that was not created because of a store's limit. Add itself counts those that
// it rejects.
func (c *Controller) HeldBack(desc string) { c.limited[desc]++ }

// Limited returns the number of operators that store limits have delayed, by description; each attempt
// counts.
func (c *Controller) Limited() map[string]uint64 { return maps.Clone(c.limited) }
