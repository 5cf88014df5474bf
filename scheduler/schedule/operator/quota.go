package operator

import (
	"maps"
	"math"
	"time"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// quota is the number of peers that may still be added to or removed from a store. It grows at the store's
// rate, up to the amount of a quarter of a minute.
type quota struct {
	perMinute, available float64
	at                   time.Time
}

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
	if r.Load.Size < 1<<20 {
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
	}
}

// quota returns a store's current quota.
func (c *Controller) quota(k quotaKey, now time.Time) *quota {
	rate := c.limits.AddPeer
	if k.direction == removing {
		rate = c.limits.RemovePeer
	}
	if s := c.cl.Store(k.store); s != nil {
		own := s.Tuning.AddPeer
		if k.direction == removing {
			own = s.Tuning.RemovePeer
		}
		if own > 0 {
			rate = own
		}
	}
	q := c.quotas[k]
	if q == nil {
		q = &quota{available: math.Inf(1)}
		c.quotas[k] = q
	}
	q.perMinute = rate
	if !q.at.IsZero() {
		q.available += rate * now.Sub(q.at).Minutes()
	}
	q.available, q.at = min(q.available, max(1, rate/4)), now
	return q
}

func (q *quota) has(cost float64) bool { return q.available >= cost }

// MayAdd reports whether a store's limit allows another peer of a region.
func (c *Controller) MayAdd(store uint64, r *cluster.Region, now time.Time) bool {
	return r.Load.Size < 1<<20 || c.quota(quotaKey{store, adding}, now).has(1)
}

// MayRemove reports whether a store's limit allows the removal of a region's peer.
func (c *Controller) MayRemove(store uint64, r *cluster.Region, now time.Time) bool {
	return r.Load.Size < 1<<20 || c.removesFreely(store, now) || c.quota(quotaKey{store, removing}, now).has(1)
}

// HeldBack counts an operator that was not created because of a store's limit. Add itself counts those that
// it rejects.
func (c *Controller) HeldBack(desc string) { c.limited[desc]++ }

// Limited returns the number of operators that store limits have delayed, by description; each attempt
// counts.
func (c *Controller) Limited() map[string]uint64 { return maps.Clone(c.limited) }
