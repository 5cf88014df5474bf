package closed

import (
	"maps"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Closed timestamps on demand. A watcher knows that it has a whole transaction only when all regions of its
// range have closed the commit timestamp, also those that the transaction has not touched. The next tick may
// be 250 ms away, and 2 s for a region that hibernates. More frequent ticks would cost the same while nothing
// changes. So a watcher that receives a change asks its stores for the change's timestamp, and each store
// runs an extra tick for the regions of that watcher.
//
// The extra tick performs all steps of T20, with a new timestamp from the scheduler. The demanded timestamp
// only determines whether it is repeated, for example because a secondary key was still locked. So a wrong
// demand cannot close anything early.
//
// A feed stays on its store when the region's leader moves. That store passes the demand on, as a CheckLeader
// with the timestamp that names the regions without a term, and the leader sends the new pair at once.

const (
	// firstPause is the time before the first repetition. It doubles until regular ticks are as frequent.
	firstPause = machine.Instant(2 * time.Millisecond)
	// An extra tick is charged tickShare times its duration, between leastCharge and mostCharge. The next one
	// waits until at most credit of the charges has not elapsed. So steady demands take a twentieth of the time
	// and cause at most 100 ticks per second, while a lone demand and its repetitions do not wait.
	tickShare   = 20
	leastCharge = machine.Instant(10 * time.Millisecond)
	mostCharge  = machine.Instant(2 * time.Second)
	credit      = machine.Instant(100 * time.Millisecond)
	// AnswerWait is how long a store waits for another store's answer to a Message.
	AnswerWait = time.Second
)

// Demands decides when a store runs extra ticks, and for which regions. It is not safe for concurrent use.
// Take and Deliveries use the Leader, and Take the Replicas too.
type Demands struct {
	leader   *Leader
	replicas *Replicas
	regions  map[uint64]*demand
	// paidAt is the time at which all charges have elapsed.
	paidAt machine.Instant
}

// demand is the wish for a region's closed timestamp.
type demand struct {
	ts uint64
	// at is the time of the next attempt, and pause the time after that.
	at, pause machine.Instant
	// remote is set while another store waits for a pair with the timestamp.
	remote bool
}

// NewDemands returns the demands of a store.
func NewDemands(l *Leader, r *Replicas) *Demands {
	return &Demands{leader: l, replicas: r, regions: make(map[uint64]*demand)}
}

// Add receives the demand of a feed on this store.
func (d *Demands) Add(regionID, ts uint64, now machine.Instant) {
	r := d.regions[regionID]
	if r == nil {
		r = new(demand)
		d.regions[regionID] = r
	}
	r.ts, r.at, r.pause = max(r.ts, ts), now, firstPause
}

// Receive adds the demands that another store has passed on, and reports whether the request has any.
func (d *Demands) Receive(req *kvrpcpb.CheckLeaderRequest, now machine.Instant) (added bool) {
	for _, info := range req.Regions {
		if info.Term == 0 && req.Ts > 0 {
			d.Add(info.RegionId, req.Ts, now)
			d.regions[info.RegionId].remote, added = true, true
		}
	}
	return added
}

// Next returns when the shell must call Take. ok is false if nothing is demanded.
func (d *Demands) Next() (at machine.Instant, ok bool) {
	for _, r := range d.regions { // order-free: a minimum
		if !ok || r.at < at {
			at, ok = r.at, true
		}
	}
	return max(at, d.paidAt-credit), ok
}

// Take returns the regions that need an extra tick now, ordered by ID, and the requests for those that other
// stores lead. If it returns either, the shell calls Spent after the work.
func (d *Demands) Take(now machine.Instant) (led []uint64, requests []Message) {
	if now < d.paidAt-credit {
		return nil, nil
	}
	out := make(outbox)
	for _, id := range slices.Sorted(maps.Keys(d.regions)) {
		r := d.regions[id]
		if r.at > now {
			continue
		}
		v := d.replicas.view(id)
		p, _, _ := d.replicas.Pair(id)
		if v == nil || r.pause > machine.Instant(EveryWatched) || p.Timestamp >= r.ts && !(r.remote && v.IsLeader) {
			delete(d.regions, id)
			continue
		}
		r.at, r.pause = now+r.pause, 2*r.pause
		switch {
		case v.IsLeader:
			if d.leader.canAsk(v, now) {
				led = append(led, id)
			}
		case r.remote: // the other store will learn of the new leader, and ask there
			r.remote = false
		case v.Leader != nil:
			req := out.to(v.Leader.StoreId)
			req.Ts, req.Regions = max(req.Ts, r.ts), append(req.Regions, &kvrpcpb.LeaderInfo{RegionId: id})
		}
	}
	return led, out.messages()
}

// Spent records the work for the result of Take, which began and ended at these times. The wait for the
// timestamp does not count: a distant scheduler would make the ticks rare, although they cost no more.
func (d *Demands) Spent(began, ended machine.Instant) {
	d.paidAt = max(d.paidAt, began) + min(max(tickShare*(ended-began), leastCharge), mostCharge)
}

// Deliveries returns the messages that carry newly published pairs to the stores that wait for them. Other
// pairs travel with the next regular tick.
func (d *Demands) Deliveries(published []Closed) []Message {
	out := make(outbox)
	for _, c := range published {
		r, led := d.regions[c.RegionID], d.leader.regions[c.RegionID]
		if r == nil || !r.remote || led == nil || led.Term != c.Term {
			continue
		}
		r.remote = c.Timestamp < r.ts
		out.addFollowers(d.leader.storeID, led, c.Pair) // without a timestamp, so the answers confirm nothing
	}
	return out.messages()
}

// canAsk reports whether an extra tick can help a region. It cannot during a long search for locks. And a new
// question would drop the votes for an open one: over a slow link, no question would ever be answered.
func (l *Leader) canAsk(v *machine.RegionView, now machine.Instant) bool {
	r := l.regions[v.Region.Id]
	if r == nil || r.Term != v.Term {
		return true
	}
	return !r.searching && (v.HasLease(now) || !r.open || now-r.asked >= machine.Instant(AnswerWait))
}
