package sim

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage/versiongc"
	"github.com/shoal-kv/shoal/kv/txn"
	"github.com/shoal-kv/shoal/proto/registration"
	control "github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// Old versions are deleted much sooner than in a real cluster. An additional client does what programs must
// do for gc: it advances the safe points, and ends the transactions that are too old. In half of the runs it
// leaves this to the schedulers (txn_sweep.go). The stores run the product's gc worker.

// collectorID is the ID of the process that advances the safe points.
const collectorID = 231

// startCollection starts to advance the safe points.
func (x *transactions) startCollection() {
	c, life := x.c, x.c.cfg.VersionLife
	if life == 0 {
		return
	}
	cl := &client{c: c, id: collectorID, p: c.w.NewProcess(collectorID, "collector"), rng: c.w.Rand("collector")}
	cl.p.Start()
	var next func()
	next = func() {
		cl.p.After(2*life, func() {
			if !x.resting {
				cl.spawn(recovery, func(t *thread) { x.collect(t, life); next() })
			}
		})
	}
	next()
}

// collect runs gc for the versions that are not needed by any transaction which began within the given time.
// Either a client does this, or the schedulers.
func (x *transactions) collect(t *thread, life time.Duration) {
	if t.cl.keys = nil; world.Chance(t.cl.rng, 0.5) {
		x.collectThere(t.within(runTimeout), life)
		return
	}
	if x.c.cfg.Keyspaces { // then the client resolves the locks of its own keyspace only
		t.cl.keys = x.c.spaces[0]
	}
	now := t.timestamp()
	if now == 0 {
		return
	}
	point := now - timestamp.Span(life)
	x.history.Collected(point) // stores may refuse older transactions from now on
	if t.order(func(m *control.Term, at control.Now) (*control.Save, error) {
		_, _, save, err := m.AdvanceTxnSafePoint(point, at)
		return save, err
	}) && t.cleanLocks(point-1) {
		t.order(func(m *control.Term, _ control.Now) (*control.Save, error) { return m.AdvanceGCSafePoint(point) })
	}
}

// order changes something in the leading scheduler. It reports whether the change is known to be done.
func (t *thread) order(change func(*control.Term, control.Now) (*control.Save, error)) (done bool) {
	t.Await(func(end func()) {
		t.cl.c.sched.client(t.cl.p).call(attemptBy, func(term *schedulerTerm, answer func(any)) {
			term.change(func(at control.Now) (*control.Save, error) { return change(term.m, at) },
				func(err error) { reply(true, err, answer) })
		}, func(res any) { done = res == true; end() })
	})
	return done
}

// quickly is how much faster than in a real store the worker runs.
const quickly = 20

// startCollection runs gc in the regions that the store leads.
func (s *store) startCollection() {
	if s.c.cfg.VersionLife == 0 {
		return
	}
	s.c.w.Run(func(p *world.Program) {
		versiongc.New(versiongc.Options{
			Cluster: func() *registration.Cluster { return new(s.cluster) }, Leading: s.leading,
			Collect: func(_ context.Context, r *metapb.Region, pass versiongc.Pass, from []byte) (
				page versiongc.Page, err error,
			) {
				p.Await(func(end func()) {
					s.front.handle(&txn.GCPageRequest{
						Context:   &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: r.RegionEpoch, StaleRead: pass.DryRun},
						SafePoint: pass.SafePoint, Collected: pass.Collected, From: from, DryRun: pass.DryRun,
					}, func(answer any) { page, err = collected(answer); end() })
				})
				s.c.result.Counts.Collected += page.Deleted
				return page, err
			},
			Sleep: func(_ context.Context, d time.Duration) bool {
				p.Await(func(end func()) { s.p.After(d/quickly, end) })
				return true
			},
			Logger: zap.NewNop(), Metrics: prometheus.NewRegistry(),
		}).Run(context.Background())
	})
}

func collected(answer any) (page versiongc.Page, err error) {
	resp, ok := answer.(*txn.GCPage)
	if !ok || resp.RegionError != nil || resp.Error != nil {
		return page, errors.Errorf("not collected: %v", answer)
	}
	return versiongc.Page{Visited: resp.Visited, Deleted: resp.Deleted, Next: resp.Next, HasGarbage: resp.HasGarbage}, nil
}

// leading returns the regions that the store leads.
func (s *store) leading() (regions []*metapb.Region) {
	s.st.Views(func(_ uint64, v *machine.RegionView) bool { // order-free: sorted below
		if v.IsLeader && v.Ready {
			regions = append(regions, v.Region)
		}
		return true
	})
	slices.SortFunc(regions, func(a, b *metapb.Region) int { return cmp.Compare(a.Id, b.Id) })
	return regions
}

// scannedLocks is the size of a page of locks.
const scannedLocks = 3

// cleanLocks ends all transactions that began at or before a timestamp, and removes their locks. A client of
// version 2 does this in its own keyspace. It returns false if the deadline has passed.
func (t *thread) cleanLocks(upTo uint64) bool {
	var rest span
	if k := t.cl.keys; k != nil {
		rest = span{string(k.start), string(k.end)}
	}
	for {
		var read span
		answer, _, _ := t.send(keyRequest{name: "lock scan", at: t.cl.c.stored([]byte(rest.start)), build: func(
			ctx *kvrpcpb.Context, r *metapb.Region, _ [][]byte,
		) proto.Message {
			var err error
			read, err = rest.within(r)
			t.cl.c.must(err)
			return &kvrpcpb.ScanLockRequest{
				Context: ctx, MaxVersion: upTo, StartKey: []byte(rest.start), EndKey: []byte(rest.end), Limit: scannedLocks,
			}
		}})
		resp, ok := answer.(*kvrpcpb.ScanLockResponse)
		if !ok {
			return false
		}
		if resp.Error != nil {
			t.unexpected("lock scan", resp.Error)
			return false
		}
		for _, l := range resp.Locks {
			t.cl.checkLock(l)
			if !t.cleanLock(*l) {
				return false
			}
		}
		if n := len(resp.Locks); n == scannedLocks {
			read.end = string(resp.Locks[n-1].Key) + "\x00"
		}
		if rest.start = read.end; rest.start == rest.end {
			return true
		}
	}
}

// cleanLock ends a transaction that may still be running, and removes one of its locks.
func (t *thread) cleanLock(l kvrpcpb.LockInfo) bool {
	l.LockTtl = 0 // the transaction has ended, whatever TTL the store returns
	st, ok := t.statusOf(&l, 0)
	return ok && t.resolve(&l, st)
}
