package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/sim/world"
)

// frontRun is a request.Run with its shell, which has events in place of goroutines.
type frontRun struct {
	request.Run
	f *front
	// began is the time from which the time limit counts.
	began time.Duration
	// executed is set from a read until its write.
	executed bool
}

func (f *front) newRun(set *request.TaskSet) *request.Run {
	for _, t := range set.Tasks {
		if t.MaxDuration != set.MaxDuration {
			f.s.c.violate("store %d gives a request up after %s instead of %s", f.s.id, set.MaxDuration, t.MaxDuration)
		}
	}
	r := &frontRun{f: f, began: f.now()}
	r.Run = request.Run{TaskSet: set, Shell: r, MaxWrite: int(f.s.c.cfg.Machine.Raft.MaxEntry)}
	return &r.Run
}

func (f *front) now() time.Duration { return time.Duration(f.s.p.Monotonic()) }

// soon calls do in a later event.
func (f *front) soon(do func()) { f.s.p.Soon(0, func() { do(); f.s.pump() }) }

// atLimit calls expired at the time limit, if the task set has one.
func (r *frontRun) atLimit(expired func()) {
	if r.MaxDuration > 0 {
		r.f.s.p.After(max(0, r.began+r.MaxDuration-r.f.now()), func() { expired(); r.f.s.pump() })
	}
}

// Lock implements request.Shell.
func (r *frontRun) Lock() *request.Executor { return r.f.executor }

// Unlock implements request.Shell.
func (r *frontRun) Unlock() {}

// Go implements request.Shell.
func (r *frontRun) Go(next func()) bool {
	r.f.soon(next)
	return true
}

// Fork implements request.Shell.
func (r *frontRun) Fork(set *request.TaskSet) *request.Run {
	other := *r
	other.TaskSet, other.Shell = set, &other
	return &other.Run
}

// Announce implements request.Shell.
func (r *frontRun) Announce() {
	s, t := r.f.s, r.Tasks[0]
	var leader *store
	v := s.st.View(t.Target.RegionID)
	if v != nil && v.Leader != nil && !v.IsLeader {
		leader = s.c.storeWith(v.Leader.StoreId)
	}
	if leader == nil {
		r.Start()
		return
	}
	ask := t.ForLeader()
	ask.Context.Peer = v.Leader
	s.c.call(s.p, leader.p, time.Second, func(answer func(any)) { leader.front.handle(ask, answer) }, func(resp any) {
		scan, _ := resp.(*kvrpcpb.ScanResponse)
		t.Announced(scan)
		r.Start()
		s.pump()
	})
}

// Wait implements request.Shell. The time limit may come between a wake and its event.
func (r *frontRun) Wait() {
	owner, over := r.Tasks[0].Owner.(*served), false
	r.f.checkWait(r.Tasks[0])
	end := func(next func()) {
		if !over {
			over, owner.waiter, r.Detached = true, nil, true
			next()
		}
	}
	owner.waiter = func() {
		r.f.soon(func() {
			end(func() {
				step, _ := r.TakeWake()
				r.Woken(step)
			})
		})
	}
	if owner.woken != nil {
		owner.waiter()
	}
	r.atLimit(func() { end(func() { r.GiveUp(context.DeadlineExceeded) }) })
}

// TakeWake implements request.Shell.
func (r *frontRun) TakeWake() (step request.Step, woken bool) {
	owner := r.Tasks[0].Owner.(*served)
	if woken = owner.woken != nil; woken {
		step, owner.woken = *owner.woken, nil
	}
	return step, woken
}

// Snapshot implements request.Shell. The waits for the disk and for a time slice precede GotSnapshot, because
// a simulated read takes no time.
func (r *frontRun) Snapshot() (_ storage.Snapshot, ready bool, _ error) {
	f, over := r.f, false
	r.atLimit(func() {
		if !over {
			over = true
			r.GotSnapshot(nil, context.DeadlineExceeded)
		}
	})
	f.storage.Read(context.Background(), r.Target, func(snap storage.Snapshot, err error) {
		if over {
			if err == nil {
				_ = snap.Close() // nothing was read from it
			}
			return
		}
		over = true
		// Unlike TaskSet.UsesTimeSlices, this includes small batch gets, because all simulated reads are small.
		if err == nil && r.TakesLong() && !r.Latched() {
			f.inSlice(r.Target.RegionID, func() { r.GotSnapshot(snap, nil) })
		} else {
			f.after(f.s.c.answers.delay(diskReads), func() { r.GotSnapshot(snap, err) })
		}
	})
	return nil, false, nil
}

// work is how long a long read works before its only checkpoint. It is longer than the time that needs no
// place.
const work = 2 * time.Millisecond

// inSlice calls read once it has had its time slices. The reads of one region have one owner.
func (f *front) inSlice(regionID uint64, read func()) {
	long := &request.LongRead{}
	end := func() {
		f.slicer.End(long, f.now())
		read()
		f.s.pump()
	}
	long.Wake = func() { f.s.p.Soon(0, end) }
	f.slicer.Begin(long, fmt.Sprint(regionID), f.now())
	f.s.p.After(work, func() {
		if f.slicer.Check(long, f.now()) == request.Continue {
			end()
		}
	})
}

// Read implements request.Shell.
func (r *frontRun) Read(snap storage.Snapshot, err error) {
	r.executed = true
	for all := false; !all; {
		all = r.Execute(context.Background(), snap, err, r.f.s.p.Wall())
		r.Executed()
	}
}

// BeginRead implements request.Shell.
func (r *frontRun) BeginRead() { r.executed = true }

// EndRead implements request.Shell.
func (r *frontRun) EndRead() {}

// Write implements request.Shell. After a read, the write is submitted in a later event: the storage's
// callback must not call the storage, and a real thread may be descheduled between the two steps.
func (r *frontRun) Write(p *request.Proposal) {
	r.atLimit(func() { r.Answer(p.Expire(context.DeadlineExceeded)) })
	if r.executed {
		r.executed = false
		r.f.between(func() { r.submit(p); r.f.s.pump() })
	} else {
		r.submit(p)
	}
}

func (r *frontRun) submit(p *request.Proposal) {
	f, ended := r.f, false
	written := func(err error) {
		if ended {
			f.s.c.violate("store %d ends a write twice (S12)", f.s.id)
		}
		ended = true
		f.after(f.s.c.answers.delay(writeOutcomes), func() { p.End(err) })
	}
	isBatch := len(r.Writers()) > len(r.Tasks)
	if isBatch {
		f.s.c.result.Counts.Batches++
	}
	switch {
	case slices.ContainsFunc(r.Writers(), f.reservedMeanwhile):
		written(&region.ServerIsBusyError{Reason: "the keys are reserved for keyspaces now"})
	case isBatch && world.Chance(f.rng, rejectedBatches):
		written(&region.ServerIsBusyError{Reason: "the simulator rejects this batch"})
	default:
		writes, term := r.Writes()
		f.storage.Write(context.Background(), r.Target, term, writes, written)
	}
}

// Answer implements request.Shell.
func (r *frontRun) Answer(tasks []*request.Task) {
	f := r.f
	for _, t := range tasks {
		owner := t.Owner.(*served)
		if owner.answered {
			f.s.c.violate("store %d answers a request twice", f.s.id)
		}
		owner.answered = true
		f.unanswered--
		f.checkLockAnswer(t)
		f.checkForced(t.Result.Response)
		if t.Undetermined && f.s.c.cfg.Txn && t.Client.Mode != keyspace.Raw {
			owner.answer(nil) // like a broken connection, as in kv/server
		} else {
			owner.answer(t.Result.Response)
		}
	}
}

// ReadNow implements request.MessageShell. Some runs must take a snapshot of their own.
func (f *front) ReadNow(targets []storage.Target) (snaps []storage.Snapshot, end func()) {
	snaps, end = f.storage.ReadNow(targets)
	for i := range snaps {
		if f.s.c.answers.delay(diskReads) > 0 {
			snaps[i] = nil
		}
	}
	return snaps, end
}

// WriteTogether implements request.MessageShell. The writes of one event share a sync anyway.
func (f *front) WriteTogether(_ int, submit func()) { submit() }

// ReadScans implements request.MessageShell.
func (f *front) ReadScans(scans *request.Sequence) { f.perform(scans) }

// perform performs a sequence. A command whose disk is slow leaves it, and continues in a later event.
func (f *front) perform(s *request.Sequence) {
	for !s.Done() {
		if s.Execute(context.Background(), f.s.p.Wall(), slowDisk{f, s}) {
			s.Advance()
		}
	}
}

// slowDisk is the request.Watch of a sequence.
type slowDisk struct {
	f *front
	s *request.Sequence
}

func (slowDisk) Begin(keyspace.Space) {}

func (d slowDisk) End() (left bool) {
	delay := d.f.s.c.answers.delay(diskReads)
	if delay > 0 {
		d.f.after(delay, d.s.Leave())
	}
	return delay > 0
}
