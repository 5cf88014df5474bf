package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/sim/world"
)

// front serves client requests on a store. It performs the steps of the product's executor with the product's
// storage, in events instead of goroutines.
type front struct {
	s        *store
	storage  *raftkv.Storage
	rules    request.Rules
	gate     commands.Gate
	executor *request.Executor
	slicer   *request.Turns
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

// startsBehind is the probability that a store serves requests without any feature, until its next start.
const startsBehind = 0.15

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
		slicer:   request.NewTurns(1),
		rng:      s.c.w.Rand(fmt.Sprint("front/", s.id, "/", s.c.w.Now())),
		named:    make(map[meeting]bool),
		rights:   make(map[uint32]*access.Rights),
	}
	// If Uses is nil, the store uses no feature, like one that has not received the cluster's level yet.
	if !world.Chance(f.rng, startsBehind) {
		f.rules.Uses = func(used feature.Feature) bool { return used.Level <= s.level && used.On(s.cluster) }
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
	now := func() time.Duration { return time.Duration(s.p.Monotonic()) }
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
	group  *request.Group
	size   int
	answer func(resp any)
	// over is set once the executor has ended the request, and answered once the answer is sent.
	over, answered bool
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
		owner.over = owner.over || step == request.Answer // a time limit that ends at the same time has no effect
		f.s.p.Soon(0, func() {
			// In kv/server, the next request that uses the same memory would get this step.
			if owner.answered && step == request.Answer {
				f.s.c.violate("store %d wakes a request that it has answered already", f.s.id)
			}
			f.part(owner.group.Continue(step))
			f.carryOut(owner.group)
			f.s.pump()
		})
	}
	f.message = append(f.message, t)
	switch {
	case f.s.c.cfg.Gather == 0:
		f.issue()
	case len(f.message) == 1:
		f.s.p.After(f.s.c.cfg.Gather, func() { f.issue(); f.s.pump() })
	}
}

// issue starts the requests of the message. As in kv/server, groups that can be read at once share a snapshot
// of the engine.
func (f *front) issue() {
	var groups request.Groups
	for _, t := range f.message {
		groups.Add(t, t.Owner.(*served).size)
	}
	f.message = nil
	var readers []*request.Group
	var targets []storage.Target
	for _, g := range groups.All {
		f.limit(g)
		if g.Tasks[0].ForLeader() != nil {
			f.announce(g.Tasks[0], func() { f.start(g); f.carryOut(g); f.s.pump() })
			continue
		}
		f.start(g)
		if g.Step() == request.Read && !needsSlices(g) && f.s.c.answers.delay(diskReads) == 0 {
			readers, targets = append(readers, g), append(targets, g.Target)
		} else {
			f.carryOut(g)
		}
	}
	snaps, end := f.storage.ReadNow(targets)
	for i, g := range readers {
		if snaps[i] != nil {
			f.execute(g, snaps[i], nil)
		} else {
			f.carryOut(g)
		}
	}
	end()
	f.s.pump()
}

// limit ends each request of a group that has no answer at the group's time limit.
func (f *front) limit(g *request.Group) {
	for _, t := range g.Tasks {
		owner := t.Owner.(*served)
		if t.MaxDuration != g.MaxDuration {
			f.s.c.violate("store %d gives a request up after %s instead of %s", f.s.id, g.MaxDuration, t.MaxDuration)
		}
		if owner.group = g; g.MaxDuration > 0 {
			f.s.p.After(g.MaxDuration, func() {
				if !owner.over {
					f.part(request.Parted{Answered: f.executor.GiveUpGroup(owner.group, context.DeadlineExceeded)})
				}
			})
		}
	}
}

// start begins the requests of a group, unless their time limit has ended.
func (f *front) start(g *request.Group) {
	if first := g.Tasks[0]; !first.Owner.(*served).over {
		g.Target = first.Target // the leader's answer decides which replicas may serve the task
		f.part(f.executor.StartGroup(g))
	}
}

// announce informs the region's leader about a read that this store serves as a follower. Then it calls next.
func (f *front) announce(t *request.Task, next func()) {
	v := f.s.st.View(t.Target.RegionID)
	if v == nil || v.Leader == nil || v.IsLeader {
		next()
		return
	}
	leader := f.s.c.storeWith(v.Leader.StoreId)
	if leader == nil {
		next()
		return
	}
	ask := t.ForLeader()
	ask.Context.Peer = v.Leader
	f.s.c.call(f.s.p, leader.p, time.Second, func(answer func(any)) { leader.front.handle(ask, answer) }, func(resp any) {
		scan, _ := resp.(*kvrpcpb.ScanResponse)
		t.Announced(scan)
		next()
	})
}

// part sends the answers that are ready after an event, and continues the tasks that have left their group.
func (f *front) part(p request.Parted) {
	for _, t := range p.Answered {
		owner := t.Owner.(*served)
		owner.over, owner.answered = true, true
		f.unanswered--
		f.checkLockAnswer(t)
		f.checkForced(t.Result.Response)
		if t.Undetermined && f.s.c.cfg.Txn && t.Client.Mode != keyspace.Raw {
			owner.answer(nil) // like a broken connection, as in kv/server
		} else {
			owner.answer(t.Result.Response)
		}
	}
	for _, g := range p.Alone {
		g.Tasks[0].Owner.(*served).group = g
		if g.Step() == request.Write { // the storage's callback must not call the storage
			f.s.p.Soon(0, func() { f.write(g); f.s.pump() })
		} else {
			f.carryOut(g)
		}
	}
}

// carryOut performs a group's step, and the following ones.
func (f *front) carryOut(g *request.Group) {
	switch g.Step() {
	case request.Wait:
		f.checkWait(g.Tasks[0])
	case request.Read:
		f.storage.Read(context.Background(), g.Target, func(snap storage.Snapshot, err error) { f.read(g, snap, err) })
	case request.Write:
		f.write(g)
	}
}

// needsSlices reports whether a group's read may take long, and holds no latches. Unlike Group.TakesTurns, it
// includes small batch gets, because all simulated reads are small.
func needsSlices(g *request.Group) bool { return g.TakesLong() && !g.Latched() }

// work is how long a long read works before its only checkpoint. It is longer than the time that needs no
// place.
const work = 2 * time.Millisecond

// readInSlices is read for a group that shares time slices with others. The reads of one region have one
// owner.
func (f *front) readInSlices(g *request.Group, snap storage.Snapshot) {
	now := func() time.Duration { return time.Duration(f.s.p.Monotonic()) }
	long := &request.LongRead{}
	end := func() {
		f.slicer.End(long, now())
		f.execute(g, snap, nil)
		f.s.pump()
	}
	long.Wake = func() { f.s.p.Soon(0, end) }
	f.slicer.Begin(long, fmt.Sprint(g.Target.RegionID), now())
	f.s.p.After(work, func() {
		if f.slicer.Check(long, now()) == request.Continue {
			end()
		}
	})
}

// read executes a group's commands on a snapshot, and performs the following steps.
func (f *front) read(g *request.Group, snap storage.Snapshot, err error) {
	if err == nil && needsSlices(g) {
		f.readInSlices(g, snap)
		return
	}
	f.after(f.s.c.answers.delay(diskReads), func() { f.execute(g, snap, err) })
}

func (f *front) execute(g *request.Group, snap storage.Snapshot, err error) {
	for all := false; !all; {
		all = g.Execute(context.Background(), snap, err, f.s.p.Wall())
		f.part(f.executor.GroupExecuted(g))
	}
	if g.Step() != request.Write {
		f.carryOut(g)
		return
	}
	// The storage's callback must not call the storage. Also, a real thread may be descheduled between the two
	// steps.
	f.between(func() { f.write(g); f.s.pump() })
}

// write submits a group's writes.
func (f *front) write(g *request.Group) {
	rest := g.Cut(int(f.s.c.cfg.Machine.Raft.MaxEntry))
	writes, term := g.Writes()
	ended := false
	written := func(err error) {
		if ended {
			f.s.c.violate("store %d ends a write twice (S12)", f.s.id)
		}
		ended = true
		f.after(f.s.c.answers.delay(writeOutcomes), func() {
			f.part(f.executor.GroupWritten(g, err))
			f.carryOut(g)
		})
	}
	isBatch := len(g.Writers()) > len(g.Tasks)
	if isBatch {
		f.s.c.result.Counts.Batches++
	}
	switch {
	case slices.ContainsFunc(g.Writers(), f.reservedMeanwhile):
		written(&region.ServerIsBusyError{Reason: "the keys are reserved for keyspaces now"})
	case isBatch && world.Chance(f.rng, rejectedBatches):
		written(&region.ServerIsBusyError{Reason: "the simulator rejects this batch"})
	default:
		f.storage.Write(context.Background(), g.Target, term, writes, written)
	}
	if rest != nil {
		for _, t := range rest.Tasks {
			t.Owner.(*served).group = rest
		}
		f.write(rest)
	}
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
