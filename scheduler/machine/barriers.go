package machine

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// CalledBy records who requests a change that may move the txn safe point. It is called before the change, in
// the same Proposal. client is the address of the client, empty if the scheduler itself requests the change.
// tidb are the records of TiDB's servers, which were read for this change.
func (t *Term) CalledBy(client string, tidb map[string][]byte) {
	t.safe.caller, t.safe.tidb = client, nil
	for _, key := range slices.Sorted(maps.Keys(tidb)) {
		// If the record is not a number, the server's oldest transaction is unknown, and a barrier at 0 keeps all
		// versions.
		began, err := strconv.ParseUint(string(tidb[key]), 10, 64)
		if err != nil {
			began = 0 // ParseUint returns the largest number if the record has more digits
		}
		if began > 0 || err != nil {
			t.safe.tidb = append(t.safe.tidb, api.Barrier{ServiceID: key, ExpiredAt: math.MaxInt64, SafePoint: began})
		}
	}
}

// calendar is the clock for the expiry of barriers. Barriers expire at wall times. If they were compared with
// the system's clock, an administrator who sets that clock ahead would end them early, and versions that a
// service still needs could be deleted. So the calendar advances with the monotonic clock, and FollowClock
// shifts it together with all expiry times.
type calendar struct{ wall, now time.Time }

func (c calendar) at(at Now) time.Time { return c.wall.Add(at.Now.Sub(c.now)) }

// unix returns the current time in the form of Barrier.ExpiredAt.
func (g *safePoints) unix(at Now) int64 { return g.calendar.at(at).Unix() }

const (
	// clockStepped is the smallest difference between the calendar and the system's clock that counts as a step.
	// A smaller one is drift.
	clockStepped = 5 * time.Second
	// endless is the earliest expiry time that means never.
	endless = math.MaxInt64 / 2
)

// FollowClock shifts the expiry times by the same step as the system's clock, so that each barrier lives as
// long as its service has requested. Several Saves make the new times durable. Call it every GCEvery.
func (t *Term) FollowClock(at Now) (*Save, error) {
	g := &t.safe
	if step := at.Wall.Sub(g.calendar.at(at)); step.Abs() >= clockStepped {
		g.calendar = calendar{at.Wall, at.Now}
		for _, id := range slices.Sorted(maps.Keys(g.held)) {
			if c := g.held[id]; c.ExpiredAt < endless {
				c.ExpiredAt += int64(step.Round(time.Second) / time.Second)
				g.held[id], g.moved[id] = c, true
			}
		}
	}
	ids := slices.Sorted(maps.Keys(g.moved))
	ids = ids[:min(len(ids), maxForgotten)]
	if len(ids) == 0 {
		return nil, nil
	}
	save := &Save{take: func(time.Time) {
		for _, id := range ids {
			delete(g.moved, id)
		}
	}}
	for _, id := range ids {
		op := Op{Key: gcServicePrefix + id}
		if c, ok := g.held[id]; ok {
			op.Value = mustJSON(c)
		}
		save.Ops = append(save.Ops, op)
	}
	return save, nil
}

// TTL returns the remaining TTL of a barrier in seconds. It is negative after the barrier has expired.
func (t *Term) TTL(c api.Barrier, at Now) int64 { return c.ExpiredAt - t.safe.unix(at) }

// inForce returns the barriers that have not expired.
func (g *safePoints) inForce(at Now) map[string]api.Barrier {
	claims, now := maps.Clone(g.held), g.unix(at)
	maps.DeleteFunc(claims, func(_ string, c api.Barrier) bool { return c.ExpiredAt < now })
	return claims
}

// barriers returns the unexpired barriers of all services except the garbage collector, by name.
func (g *safePoints) barriers(at Now) []api.Barrier {
	claims := g.inForce(at)
	delete(claims, api.GCWorker)
	return byService(claims)
}

func byService(claims map[string]api.Barrier) []api.Barrier {
	list := make([]api.Barrier, 0, len(claims))
	for _, id := range slices.Sorted(maps.Keys(claims)) {
		list = append(list, claims[id])
	}
	return list
}

// ServiceBarriers returns the unexpired barriers of all services, by name.
func (t *Term) ServiceBarriers(at Now) []api.Barrier { return byService(t.safe.inForce(at)) }

// Barriers returns the barriers that hold back the txn safe point, by service.
func (t *Term) Barriers(at Now) []api.Barrier { return t.safe.barriers(at) }

// LeastBarrier returns the lowest barrier, which limits gc. If several are equal, it returns that of the
// first service by name.
func (t *Term) LeastBarrier(at Now) api.Barrier {
	low := t.least(t.safe.inForce(at))
	for _, c := range t.safe.tidb {
		if c.SafePoint = max(c.SafePoint, t.safe.txn); c.SafePoint < low.SafePoint {
			low = c
		}
	}
	return low
}

// SetBarrier sets a barrier for clients that know the txn safe point. Unlike SetServiceBarrier, it accepts
// every barrier that is not below that point.
func (t *Term) SetBarrier(service string, ttl int64, safePoint uint64, at Now) (*Save, error) {
	switch {
	case service == "" || service == api.GCWorker:
		return nil, reservedBarrier(service)
	case ttl <= 0:
		return nil, errors.Errorf("a GC barrier cannot live for %d seconds", ttl)
	case safePoint < t.safe.txn:
		return nil, errors.Errorf("[PD:gc:ErrGCBarrierTSBehindTxnSafePoint]a GC barrier cannot be at %d, below the txn safe point at %d",
			safePoint, t.safe.txn)
	}
	return t.setBarrier(service, ttl, safePoint, at, 0), nil
}

func reservedBarrier(id string) error {
	return errors.Errorf("[PD:gc:ErrReservedGCBarrierID]%q cannot be the id of a GC barrier", id)
}

// DeleteBarrier removes a barrier, and returns it if it had not expired.
func (t *Term) DeleteBarrier(service string, at Now) (old *api.Barrier, _ *Save, err error) {
	if service == api.GCWorker {
		return nil, nil, reservedBarrier(service)
	}
	c, ok := t.safe.held[service]
	if !ok {
		return nil, nil, nil
	}
	if t.TTL(c, at) >= 0 {
		old = &c
	}
	return old, t.setBarrier(service, 0, 0, at, 0), nil
}

// SetServiceBarrier sets the barrier of one service. ttl is in seconds, and 0 or less removes the barrier.
// It rejects a barrier below the lowest one, because the versions that it would protect may be deleted;
// the caller notices that LeastBarrier is above its own. Expired barriers have no effect, and several Saves
// remove them from durable data. The barrier of the garbage collector also raises the txn safe point.
func (t *Term) SetServiceBarrier(service string, ttl int64, safePoint uint64, at Now) *Save {
	if service == api.GCWorker {
		safePoint = t.wished(safePoint, at)
	}
	save := t.setBarrier(service, ttl, safePoint, at, math.MaxUint64)
	if service == api.GCWorker {
		return t.clientCollects(save, at)
	}
	return save
}

// setBarrier changes a barrier. It rejects one that is below both the lowest barrier and limit.
func (t *Term) setBarrier(service string, ttl int64, safePoint uint64, at Now, limit uint64) *Save {
	now := t.safe.unix(at)
	next := make(map[string]api.Barrier, len(t.safe.held)+1)
	stale := slices.Clone(t.safe.stale)
	for _, id := range slices.Sorted(maps.Keys(t.safe.held)) {
		c := t.safe.held[id]
		switch {
		case ttl <= 0 && id == service:
			stale = slices.Insert(stale, 0, id) // first, so that this Save deletes it: the next leader would still apply it
		case c.ExpiredAt < now:
			stale = append(stale, id)
		default:
			next[id] = c
		}
	}
	var ops []Op
	txn := t.safe.txn
	if ttl > 0 && safePoint >= min(limit, t.least(next).SafePoint) {
		c := api.Barrier{ServiceID: service, ExpiredAt: math.MaxInt64, SafePoint: safePoint}
		if ttl < math.MaxInt64-now {
			c.ExpiredAt = now + ttl
		}
		ops = append(ops, Op{gcServicePrefix + service, mustJSON(c)})
		next[service] = c
		stale = slices.DeleteFunc(stale, func(id string) bool { return id == service })
		if low, _ := t.safe.within(safePoint, at); service == api.GCWorker && low > txn && !inFuture(low, at) {
			txn = low
		}
	}
	n := min(len(stale), maxForgotten)
	for _, id := range stale[:n] {
		ops = append(ops, Op{Key: gcServicePrefix + id})
	}
	if len(ops) == 0 {
		return nil
	}
	return t.withTxnPoint(&Save{Ops: ops, take: func(time.Time) { t.safe.held, t.safe.stale = next, stale[n:] }}, txn, at)
}

// least returns the lowest barrier. In a cluster with transactions, that of the garbage collector counts as
// at least the txn safe point, because versions below that may be deleted.
func (t *Term) least(claims map[string]api.Barrier) api.Barrier {
	low := claims[api.GCWorker]
	if t.data.HasTransactions() {
		low.SafePoint = max(low.SafePoint, t.safe.txn)
	}
	for id, c := range claims { // order-free: the minimum by point and name does not depend on the order
		if id == api.GCWorker {
			continue
		}
		if c.SafePoint < low.SafePoint || (c.SafePoint == low.SafePoint && c.ServiceID < low.ServiceID) {
			low = c
		}
	}
	return low
}
