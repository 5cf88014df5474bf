package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/wire"
	"github.com/shoal-kv/shoal/sim/world"
)

// schedulerTerm models the code of scheduler/server around a leader's machine.
type schedulerTerm struct {
	s *scheduler
	// revision is the revision of the leader key, and guards writes. end is a reading of the process's monotonic
	// clock.
	revision, lease int64
	end             time.Time
	over            bool
	// lapsed are the requests that wait for a renewal of the lease.
	lapsed []func()
	// m is nil until the term is loaded.
	m *machine.Term
	// The term has a sequencer for timestamps, and one for everything else.
	sequencer
	stamps sequencer
	// latest is the latest issued timestamp.
	latest  uint64
	streams map[uint64]*link
	// seen are the epochs of the regions that the term has accepted.
	seen map[uint64]epoch
}

func (t *schedulerTerm) serves() bool { return !t.over && t.m != nil }

// holds reports whether the lease is valid.
func (t *schedulerTerm) holds() bool { return t.s.now().Before(t.end) }

// ownsKey reports whether the leader key is this term's. Only the checks may know that.
func (t *schedulerTerm) ownsKey() bool { return t.s.g.etcd.leader.revision == t.revision }

func (t *schedulerTerm) moment() machine.Now {
	return machine.Now{Now: t.s.now(), LeaseEnd: t.end, Wall: t.s.p.Wall(), Timestamp: t.latest}
}

// sequencer orders requests with the product's sequencer.
type sequencer struct {
	t     *schedulerTerm
	order machine.Sequencer
}

func (d *sequencer) allocate(q machine.Proposal, done func(error)) {
	d.serve(machine.Allocation, q, done)
}

func (d *sequencer) change(q machine.Proposal, done func(error)) { d.serve(machine.Change, q, done) }

// serve calls done when the request's data is durable. The process may be suspended between an allocation and
// the check of the lease.
func (d *sequencer) serve(kind machine.Kind, q machine.Proposal, done func(error)) {
	t, r := d.t, &machine.Request{Kind: kind}
	confirm := func() {
		now, owned := t.s.now(), t.ownsKey()
		t.awaitEnd(now, func() {
			err := r.Result(now, t.end)
			if err == nil {
				t.s.g.grants.answered(t, owned)
			}
			done(err)
		})
	}
	var next func()
	next = func() {
		switch step := d.order.Next(r, q, t.moment()); {
		case step == machine.Wait:
			d.order.Await(func() { t.s.p.Soon(0, next) })
		case step == machine.Write:
			t.write(r.Save, func(failed error) {
				r.Failed = failed
				next()
			})
		case kind == machine.Allocation:
			t.s.p.Soon(world.Between(t.s.g.etcd.rng, 0, 200*time.Microsecond), confirm)
		default:
			done(r.Result(t.s.now(), t.end))
		}
	}
	next()
}

// write writes to the map, like meta.Store. It ends the term unless the write is known to be applied.
func (t *schedulerTerm) write(save *machine.Save, done func(failed error)) {
	if t.over {
		t.s.p.Soon(0, func() { done(machine.ErrNotLeader) })
		return
	}
	e := t.s.g.etcd
	e.ask(t.s, writeBy, func() any { return e.write(t.revision, save) }, func(res any) {
		switch res {
		case written:
			done(nil)
		case exists:
			done(machine.ErrAlreadyBootstrapped)
		default:
			t.lose("a write failed")
			done(machine.ErrNotLeader)
		}
	})
}

// schedule returns the schedulers' configuration.
func (c *Config) schedule() schedule.Config {
	cfg := schedule.DefaultConfig()
	if c.LostAfter > 0 {
		cfg.MaxStoreDownTime = schedule.Duration(c.LostAfter)
	}
	if c.MergeAfter > 0 {
		cfg.SplitMergeInterval = schedule.Duration(c.MergeAfter)
	}
	return cfg
}

// schedule runs the schedulers' checks for the n-th time.
func (t *schedulerTerm) schedule(n int) {
	if t.over {
		return
	}
	if t.holds() {
		for _, command := range t.m.Tick(t.moment()) {
			t.push(command)
		}
	}
	if n%machine.UpkeepEvery == 0 {
		t.change(t.m.FinishRemovals, func(error) {})
		if x := t.s.g.c.tenant; x != nil {
			x.upkeep(t)
		}
		if t.s.g.c.cfg.ChangesKind {
			t.advanceKindChange()
		}
	}
	t.s.p.After(machine.TickEvery, func() { t.schedule(n + 1) })
}

// saveRegions writes region metas after their heartbeats.
func (t *schedulerTerm) saveRegions() {
	batch := t.m.PendingRegions()
	if batch == nil {
		return
	}
	t.write(batch, func(failed error) {
		if failed == nil {
			batch.Done(t.s.now())
			t.saveRegions()
		}
	})
}

// idRange and stamps are allocated ids and timestamps: first to last, inclusive.
type (
	idRange struct{ first, last uint64 }
	stamps  struct{ first, last uint64 }
)

func (t *schedulerTerm) allocIDs(count uint64, answer func(any)) {
	var ids idRange
	t.allocate(func(machine.Now) (save *machine.Save, err error) {
		ids.first, save, err = t.m.AllocIDs(count)
		ids.last = ids.first + count - 1
		if save == nil && err == nil {
			t.s.g.grants.grantIDs(t, ids)
		}
		return save, err
	}, func(err error) { reply(ids, err, answer) })
}

func (t *schedulerTerm) timestamps(count uint32, answer func(any)) {
	var ts stamps
	t.stamps.allocate(func(at machine.Now) (*machine.Save, error) {
		physical, logical, save, err := t.m.Timestamps.Next(count, at)
		if save == nil && err == nil {
			ts.last = timestamp.Compose(physical, logical)
			ts.first = ts.last - uint64(count) + 1
			t.latest = ts.last
			t.s.g.grants.grantStamps(t, ts)
		}
		return save, err
	}, func(err error) { reply(ts, err, answer) })
}

func reply(result any, err error, answer func(any)) {
	switch {
	case err == machine.ErrNotLeader:
		answer(notLeader{})
	case err != nil:
		answer(err)
	default:
		answer(result)
	}
}

func (t *schedulerTerm) storeHeartbeat(stats *pdpb.StoreStats, self registration.Store, answer func(any)) {
	t.serve(machine.Report, func(at machine.Now) (*machine.Save, error) {
		return t.m.StoreHeartbeat(stats.StoreId, wire.Stats(stats), self, at)
	}, func(err error) { reply(t.cluster(), err, answer) })
}

// cluster returns what the schedulers tell every store.
func (t *schedulerTerm) cluster() registration.Cluster {
	c := t.m.ClusterLevel()
	c.Timestamp = t.m.Timestamps.Latest(t.moment())
	return c
}
