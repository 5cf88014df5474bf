package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// front serves client requests on a store. It has the product's executor and storage, and front_run.go
// has the shell of the product's driver.
type front struct {
	s        *store
	storage  *raftkv.Storage
	rules    request.Rules
	gate     commands.Gate
	executor *request.Executor
	slicer   *request.TimeSlices
	detector lockwait.Detector
	clock    request.SchedulerClock
	rng      *rand.Rand
	// held stops swaps between reading and writing, and stopped are the waiting swaps. Only scripts use this.
	held    bool
	stopped []func()
	// closer is nil in a cluster of raw keys.
	closer *closer
	// kind is nil unless the cluster changes its kind of data.
	kind *dataKind
	// message has the gathered requests.
	message []*request.Task
	// unanswered counts the requests that are being served.
	unanswered int
	// rights has those of the clients, by keyspace.
	rights map[uint32]*access.Rights
	// purged are the keyspaces that are being deleted, and of which the store has no keys.
	purged []uint32
	// named has the locks that answers to lock requests have named.
	named map[meeting]bool
}

// allKeys is the limit of the scan with which the judge reads all keys.
const allKeys = 1 << 20

func newFront(s *store) *front {
	f := &front{
		s: s,
		storage: raftkv.New(s.st.Router, s.opened.Data, s.id, s.c.cfg.Machine.Raft.MaxEntry,
			func() machine.Instant { return machine.Instant(s.p.Monotonic()) }),
		rules: request.Rules{
			Limits: request.Limits{}.WithDefaults(), TTL: s.c.cfg.TTL,
			SafePoint: func() uint64 { return s.safePoint },
			Keyspaces: func() bool { return s.c.cfg.Keyspaces },
		},
		executor: request.NewExecutor(64, 64),
		slicer:   request.NewTimeSlices(1),
		rng:      s.c.w.Rand(fmt.Sprint("front/", s.id, "/", s.c.w.Now())),
		named:    make(map[meeting]bool),
		rights:   make(map[uint32]*access.Rights),
	}
	// The scans have few rows, so only small pages are ever cut.
	f.rules.Limits.PageSize = pick(f.rng, 1, 200, f.rules.Limits.PageSize)
	f.executor.AskAgainFor = time.Second // locks are abandoned so often that none would be handed over
	f.executor.MaxLead = request.MaxLead
	f.executor.SetCacheSize(s.c.cfg.TxnCache)
	f.executor.KeepLocksInMemory(s.c.cfg.LocksInMemory)
	if s.c.cfg.ChangesKind {
		f.kind = newDataKind(s)
		f.rules.Keyspaces = f.kind.Rejects
	}
	f.storage.ForgetTables(forgottenAfter)
	now := f.now
	f.gate = commands.Gate{
		Limits: &f.rules.Limits, Data: f.serves, Keyspaces: f.rules.Keyspaces, Restrictions: &commands.Restrictions{Now: now},
	}
	f.gate.Restrictions.Hear(&s.cluster)
	f.rules.MustVerify = func(ts uint64) bool { return f.clock.MustVerify(ts, now) }
	f.executor.After = func(d time.Duration, ring func()) { s.p.After(d, func() { ring(); s.pump() }) }
	f.executor.Waits, f.detector.Keyspaces = f.detect, f.rules.Keyspaces
	f.executor.Timestamps = func(count int, fetched func(last uint64)) {
		s.c.sched.timestamps(s.p, uint32(count), func(_, last uint64) { f.clock.Hear(last, now()); fetched(last); s.pump() })
	}
	f.executor.Timestamp = func(fetched func(ts uint64)) { f.executor.Timestamps(1, fetched) }
	s.st.WhenLeading(func(v *machine.RegionView) {
		if s.c.cfg.Txn {
			f.executor.Leads(v.Region.Id, v.Term, v.Region.RegionEpoch.GetVersion())
		}
	})
	if s.c.cfg.Txn {
		f.startClosing()
	}
	return f
}

// detect searches for deadlocks among the waits on this store.
func (f *front) detect(e lockwait.Edge, begins bool) {
	if !begins {
		f.detector.Done(e)
	} else if cycle := f.detector.Wait(e, time.Duration(f.s.p.Monotonic())); cycle != nil {
		f.s.p.Soon(0, func() { f.executor.Deadlock(cycle); f.s.pump() })
	}
}

// served is a request that is being served.
type served struct {
	size   int
	answer func(resp any)
	// woken is the step of a wake that the run has not received yet. waiter is set while the run waits for one.
	woken    *request.Step
	waiter   func()
	answered bool
	// waited is set once the request has waited for a lock.
	waited bool
}

// admit passes a request through the product's gate.
func (f *front) admit(t *request.Task, req request.Request) (commands.Admission, error) {
	_, mode := commands.For(&f.rules, req, time.Time{})
	q := &commands.Applicant{
		Version: req.GetContext().GetApiVersion(), Mode: mode, Claims: t.Latched() || t.Blind(), Uses: t.Uses,
		Rights: f.rightsOf(req.GetContext()),
	}
	q.Writes = q.Claims || t.Uses.Ends
	admitted, err := f.gate.Admit(context.Background(), q)
	if x := f.s.c.tenant; x != nil {
		x.checkAdmission(f.s, req, err)
	}
	// All clients may write, so none needs what kv/server/reader.go does in its place.
	if t.Client.Rights = q.Rights; admitted.NeedsRegion && !admitted.AsReader {
		t.CheckRegion = func(r *metapb.Region) error { return f.gate.CheckRegion(q, r) }
	}
	return admitted, err
}

// serves returns an error for a kind of data that a cluster with keyspaces rejects. Scripts send requests of
// all kinds to other clusters.
func (f *front) serves(_ context.Context, kind registration.Data, write bool) (registration.Data, error) {
	if f.kind != nil {
		return f.kind.serves(kind, write)
	}
	if held := registration.KeyspaceData; f.s.c.cfg.Keyspaces && !held.Serves(kind) {
		return held, errors.Errorf("the cluster does not serve %s data", kind)
	}
	return "", nil
}

// handle serves one request. It calls answer once, unless the store dies before. Requests that arrive within
// the cluster's gathering time form one message, as if one client had sent them.
func (f *front) handle(req any, answer func(resp any)) {
	t, size := f.newTask(req.(request.Request)), 0
	admitted, err := f.admit(t, req.(request.Request))
	if err != nil {
		t.Refuse(err)
	}
	if m, ok := req.(interface{ Size() int }); ok {
		size = m.Size()
	}
	f.serve(t, size, func(resp any) {
		if r, ok := resp.(request.Response); ok && admitted.Reads != nil {
			admitted.Reads.Take(r.Size())
		}
		admitted.Charge.Settle(t)
		answer(resp)
	})
}

func (f *front) newTask(req request.Request) *request.Task {
	t := commands.NewTask(&f.rules, req, f.s.p.Wall())
	if t == nil {
		panic(fmt.Sprintf("sim: no request of type %T", req))
	}
	return t
}

// serve adds the task of a request of some size to the message.
func (f *front) serve(t *request.Task, size int, answer func(resp any)) {
	owner := &served{answer: answer, size: size}
	t.Owner = owner
	f.unanswered++
	t.Wake = func(step request.Step) {
		// In kv/server, the next wait, or the next request that uses the same memory, would get this step.
		if owner.answered || owner.woken != nil {
			f.s.c.violate("store %d wakes a request that does not wait", f.s.id)
		}
		if owner.woken = &step; owner.waiter != nil {
			owner.waiter()
		}
	}
	f.message = append(f.message, t)
	switch {
	case f.s.c.cfg.Gather == 0:
		f.issue()
	case len(f.message) == 1:
		f.s.p.After(f.s.c.cfg.Gather, func() { f.issue(); f.s.pump() })
	}
}

// issue starts the requests of the message.
func (f *front) issue() {
	var sets request.TaskSets
	for _, t := range f.message {
		sets.Add(t, t.Owner.(*served).size)
	}
	f.message = nil
	var runs []*request.Run
	for _, set := range sets.All {
		runs = append(runs, f.newRun(set))
	}
	f.perform(request.Issue(f, runs))
	f.s.pump()
}

// reservedMeanwhile reports whether a task has keys that the store has begun to reject since its admission.
func (f *front) reservedMeanwhile(t *request.Task) bool {
	v1 := t.Client.Mode == 0
	return f.kind != nil && v1 && f.gate.CheckModes(&commands.Applicant{Mode: keyspace.Txn, Uses: t.Uses}) != nil
}

// between runs the second half of a swap.
func (f *front) between(next func()) {
	if f.held {
		f.stopped = append(f.stopped, next)
		return
	}
	f.s.p.Soon(0, next)
}

// hold stops swaps between their halves, or lets them continue.
func (f *front) hold(held bool) {
	f.held = held
	if !held {
		for _, next := range f.stopped {
			f.s.p.Soon(0, next)
		}
		f.stopped = nil
	}
}
