package sim

import (
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/closed"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	control "github.com/shoal-kv/shoal/scheduler/machine"
)

// The schedulers can run gc by themselves (gc.enable). In the simulator, the collector's process performs the
// steps that their machine decides, like the loop in scheduler/server.

// runTimeout limits one run. A store that is cut off from the schedulers may delay it for long.
const runTimeout = 5 * time.Second

// collectThere performs one run of the schedulers' gc. It ends early if the leader changes, because the next
// leader starts again.
func (x *transactions) collectThere(t *thread, life time.Duration) {
	if !t.beginCollection(life) {
		return
	}
	var run control.GCRun
	for run.Step != api.ResolveLocks {
		if !t.order(func(m *control.Term, at control.Now) (*control.Save, error) {
			save, err := m.AdvanceGC(at)
			run = m.GCRun()
			return save, err
		}) || run.Step != api.TellStores && run.Step != api.ResolveLocks || !t.sleep(control.GCEvery) {
			return
		}
	}
	s, err := gc.NewSweepExcept(run.Point, t.resolvedRanges(run.Point))
	x.c.must(err)
	if t.sweep(s) {
		t.order(func(m *control.Term, _ control.Now) (*control.Save, error) {
			return m.EndGC(s.Ended(), nil), nil
		})
	}
}

// fenceWait is how long a store waits for its regions to close a fence.
const fenceWait = 100 * time.Millisecond

// resolvedRanges asks all stores for the ranges without locks below a safe point.
func (t *thread) resolvedRanges(point uint64) (all []keyrange.Range) {
	c := t.cl.c
	t.Await(func(end func()) {
		left := len(c.stores)
		for _, s := range c.stores {
			c.call(t.cl.p, s.p, 3*fenceWait, func(answer func(any)) {
				if s.front != nil && s.front.closer != nil && s.front.rules.SafePoint() >= point {
					s.front.closer.resolvedRanges(point, answer)
				}
			}, func(answer any) {
				resolved, _ := answer.([]keyrange.Range)
				all = append(all, resolved...)
				left--
				if left == 0 {
					end()
				}
			})
		}
	})
	return all
}

// resolvedRanges performs the steps of kv/closed/old_locks.go. It does not answer if it finds no range.
func (c *closer) resolvedRanges(point uint64, answer func(any)) {
	s := c.s
	snap, led := c.storage.Led(func(*machine.RegionView) bool { return true })
	if snap == nil {
		return
	}
	s.c.must(snap.Close())
	check := closed.NewLockCheck(point, led, c.executor.LockedInMemory(point))
	s.c.sched.timestamps(s.p, 1, func(_, fence uint64) {
		if fence == 0 {
			return
		}
		c.demand(check.Pending, fence)
		s.p.After(fenceWait, func() {
			check.Confirm(fence, c.replicas, c.leader.Held())
			if snap, led := c.storage.LedOf(check.Confirmed); snap != nil {
				answer(check.Resolved(snap, led))
				s.c.must(snap.Close())
			}
		})
	})
}

// beginCollection begins a run. The safe point is derived from the latest timestamp, so the leader first
// issues one.
func (t *thread) beginCollection(life time.Duration) (begun bool) {
	t.Await(func(end func()) {
		t.cl.c.sched.client(t.cl.p).call(attemptBy, func(term *schedulerTerm, answer func(any)) {
			term.timestamps(1, func(res any) {
				if _, ok := res.(stamps); !ok {
					answer(res)
					return
				}
				term.change(func(at control.Now) (*control.Save, error) {
					// Stores may refuse older transactions from now on.
					t.cl.c.txns.history.Collected(at.Timestamp - timestamp.Span(life))
					return term.m.BeginGC(life, at)
				}, func(err error) { reply(true, err, answer) })
			})
		}, func(res any) { begun = res == true; end() })
	})
	return begun
}

// backupID is the ID of the process that resolves locks like a backup.
const backupID = 234

// settle resolves the locks of all keyspaces as a backup does before it reads, unless that is in progress.
func (x *transactions) settle() {
	if x.backup == nil {
		x.backup = &client{c: x.c, id: backupID, p: x.c.w.NewProcess(backupID, "backup"), rng: x.c.w.Rand("backup")}
		x.backup.p.Start()
	}
	if x.backup.busy {
		return
	}
	x.backup.busy = true
	x.backup.spawn(runTimeout, func(t *thread) {
		if now := t.timestamp(); now > 0 {
			t.sweep(gc.NewReaderSweep(now, now, keyspace.Prefix(keyspace.Txn, keyspace.Default), nil))
		}
		x.backup.busy = false
	})
}

// sweepCallBy limits one request of a sweep. If it ends, the region may have been split or merged.
const sweepCallBy = 3 * time.Second

// sweep ends old transactions in the same way as the schedulers. It returns false if the deadline has passed.
func (t *thread) sweep(s *gc.Sweep) bool {
	for s.Next() != nil {
		var end []byte
		answer, _, _ := t.within(sweepCallBy).send(keyRequest{name: "sweep", at: s.Next().Key, build: func(
			ctx *kvrpcpb.Context, r *metapb.Region, _ [][]byte,
		) proto.Message {
			end = r.EndKey
			return s.Next().In(ctx).(proto.Message)
		}})
		resp, ok := answer.(gc.Response)
		switch {
		case ok:
			if err := s.Answer(resp, end); err != nil {
				t.unexpected("sweep", failure{err})
				return false
			}
		case t.cl.c.w.Now() >= t.deadline:
			return false
		default:
			s.Again()
		}
	}
	return true
}

// failure is an error in place of an answer.
type failure struct{ error }

func (f failure) String() string { return f.Error() }
