package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/world"
)

// closer computes closed timestamps on a store, in the steps of kv/server/closedts/closedts.go. Other events
// happen between the steps.
type closer struct {
	*front
	leader   *closed.Leader
	replicas *closed.Replicas
	demands  *closed.Demands
	// serving is set while a call of serveDemands is planned or in progress.
	serving bool
}

// stepDelay is the longest delay between two steps.
const stepDelay = 30 * time.Millisecond

func (f *front) startClosing() {
	c := &closer{front: f, leader: closed.NewLeader(f.s.id), replicas: closed.NewReplicas(f.s.id, f.s.st.View)}
	c.demands = closed.NewDemands(c.leader, c.replicas)
	f.closer = c
	f.storage.ServeClosed(c.replicas.At)
	f.rules.Closed = f.storage.ClosedAt
	f.s.p.Soon(0, c.begin)
}

func (c *closer) now() machine.Instant { return machine.Instant(c.s.p.Monotonic()) }

func (c *closer) begin() {
	s := c.s
	s.p.After(closed.Every, c.begin)
	c.replicas.Tick(c.now(), s.schedulerSeenAt)
	s.c.sched.timestamps(s.p, 1, func(_, ts uint64) {
		if ts == 0 {
			return
		}
		t := &closed.Tick{Timestamp: ts, Now: c.now()}
		t.Writers = c.executor.Close(ts)
		t.Locks = c.executor.LockLists(c.leader.Busy())
		s.p.Soon(world.Between(s.disk.Rand, 0, stepDelay), func() {
			c.read(t)
			c.end(t)
		})
	})
}

// read takes the snapshot of a tick.
func (c *closer) read(t *closed.Tick) {
	c.leader.Begin()
	t.Snapshot, t.Led = c.storage.Led(func(v *machine.RegionView) bool { return c.leader.Due(v, t.Now) })
}

// end publishes the pairs of a tick, and sends the messages to the other stores.
func (c *closer) end(t *closed.Tick) {
	pairs, long := c.leader.Tick(t)
	for _, search := range long {
		pairs = append(pairs, c.leader.Searched(search, search.Continue(t.Snapshot), c.now())...)
	}
	if t.Snapshot != nil {
		_ = t.Snapshot.Close() // an error does not invalidate what was read
	}
	c.finish(t, pairs)
}

func (c *closer) finish(t *closed.Tick, pairs []closed.Closed) {
	c.publish(pairs)
	c.post(c.leader.Messages(t.Timestamp, func(id uint64) (closed.Pair, bool) {
		p, _, ok := c.replicas.Pair(id)
		return p, ok
	}))
}

// demand receives the demand of a watcher.
func (c *closer) demand(regions []uint64, ts uint64) {
	for _, id := range regions {
		c.demands.Add(id, ts, c.now())
	}
	c.planDemands()
}

func (c *closer) planDemands() {
	if at, ok := c.demands.Next(); ok && !c.serving {
		c.serving = true
		c.s.p.After(time.Duration(max(0, at-c.now())), c.serveDemands)
	}
}

// serveDemands runs an extra tick. It may overlap with a regular one, unlike in a real store.
func (c *closer) serveDemands() {
	s, began := c.s, c.now()
	led, requests := c.demands.Take(began)
	c.post(requests)
	done := func() {
		if c.serving = false; len(led)+len(requests) > 0 {
			c.demands.Spent(began, c.now())
		}
		c.planDemands()
	}
	if len(led) == 0 {
		done()
		return
	}
	s.c.sched.timestamps(s.p, 1, func(_, ts uint64) {
		if ts == 0 {
			done()
			return
		}
		began = c.now()
		t := &closed.Tick{Timestamp: ts, Now: c.now(), Writers: c.executor.Close(ts)}
		t.Locks = c.executor.LockLists(led)
		s.p.Soon(world.Between(s.disk.Rand, 0, stepDelay/10), func() {
			defer done()
			if t.Snapshot, t.Led = c.storage.LedOf(led); t.Snapshot != nil {
				pairs := c.leader.TickOnDemand(t)
				s.c.must(t.Snapshot.Close())
				s.c.result.Counts.ExtraTicks++
				c.finish(t, pairs)
			}
		})
	})
}

func (c *closer) post(messages []closed.Message) {
	for _, m := range messages {
		if to := c.s.c.storeWith(m.StoreID); to != nil {
			c.send(to, m)
		}
	}
}

func (c *closer) send(to *store, m closed.Message) {
	s, start, answered := c.s, c.s.starts.Number(), uint64(0)
	from := s.id // an empty disk may replace that of a store while the request is on its way
	s.c.call(s.p, to.p, time.Second, func(answer func(any)) {
		if to.id == m.StoreID && to.front != nil && to.front.closer != nil && to.admits(from, start) {
			answered = to.starts.Number()
			answer(to.front.closer.receive(m.Request))
		}
	}, func(resp any) {
		if answer, ok := resp.(*kvrpcpb.CheckLeaderResponse); ok && s.admits(m.StoreID, answered) {
			c.publish(c.leader.Answered(m.StoreID, answer))
		}
	})
}

func (c *closer) receive(req *kvrpcpb.CheckLeaderRequest) *kvrpcpb.CheckLeaderResponse {
	if c.demands.Receive(req, c.now()) {
		c.planDemands()
	}
	for _, info := range req.Regions {
		c.s.feeds.moved(info.RegionId)
	}
	return c.replicas.Receive(req)
}

func (c *closer) publish(pairs []closed.Closed) {
	c.replicas.Publish(pairs)
	c.post(c.demands.Deliveries(pairs))
	for _, p := range pairs {
		c.s.feeds.moved(p.RegionID)
		if v := c.s.st.View(p.RegionID); v != nil && v.Region.RegionEpoch.GetVersion() == p.Version {
			c.s.c.txns.promises.close(v.Region, p.Timestamp)
		}
	}
}

// promises has what the leaders have closed, and the commits that any store has written. When a pair is
// published, its leader has applied all entries of transactions up to the pair's index. So a commit that no
// store has written yet follows in the log.
type promises struct {
	closed []*closedRange
	seen   map[string]struct{}
}

// closedRange is a region with one version of its range, and its closed timestamp.
type closedRange struct {
	region *metapb.Region
	ts     uint64
}

func (p *promises) close(r *metapb.Region, ts uint64) {
	for _, c := range p.closed {
		if c.region.Id == r.Id && c.region.RegionEpoch.GetVersion() == r.RegionEpoch.GetVersion() {
			c.ts = max(c.ts, ts)
			return
		}
	}
	p.closed = append(p.closed, &closedRange{r, ts})
}

// commit returns the closed timestamp that a commit violates, or 0. key is the commit's stored key.
func (p *promises) commit(key, encoded []byte, ts uint64) uint64 {
	if _, known := p.seen[string(key)]; known {
		return 0
	}
	p.seen[string(key)] = struct{}{}
	for _, c := range p.closed {
		if ts <= c.ts && region.Contains(c.region, encoded) {
			return c.ts
		}
	}
	return 0
}

// longAgo is the greatest age of the data that clients read from any replica.
const longAgo = 6 * time.Second

// readPast reads a group as of a time in the past, from any replica.
func (x *transaction) readPast(g *group) {
	at := x.at - uint64(world.Between(x.cl.rng, 0, longAgo).Milliseconds())<<keys.LogicalBits
	record := x.cl.c.txns.history.Begin(x.cl.id)
	record.Past()
	s := &snapshot{thread: x.thread, at: at, stale: true, saw: func(key, value string) { record.Saw(key, value, at) }}
	for _, key := range g.keys {
		s.get(string(key))
	}
	record.Committed(0)
}
