package server

import (
	"context"
	"time"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/usage"
)

// client receives the answers of tasks: a BatchCommands stream, or a single call.
type client interface {
	// answer receives tasks that have ended. It does not block.
	answer(tasks []*request.Task)
	// answerLate receives tasks whose time limit has passed while their writes are still in progress. written
	// receives these tasks when their writes have ended.
	answerLate(tasks []*request.Task)
	written(tasks []*request.Task)
	// flushLarge sends the answers if they are large, and waits until the client reads them. An error also ends
	// the client's other goroutines.
	flushLarge() error
	// spawn runs fn on a goroutine that may wait. It returns false if no caller waits for the answers any more.
	spawn(fn func()) bool
	// room waits while too many reads of the same kind, long or not, produce or send their answers. The caller
	// calls leave after its own read.
	room(ctx context.Context, long bool) (leave func(), err error)
}

// taskRun is a request.Run with its shell, for the commands of a message, for single calls, and for the
// store's own requests. These differ only in their client.
type taskRun struct {
	request.Run
	server *Server
	client client
	meters meters          // of the client; empty if the caller counts the usage
	ctx    context.Context // the client's
	began  time.Time
	spent
	// latched is set once the wait for latches has been counted.
	latched bool
}

// newRun returns the run of a task set whose time limit counts from began.
func (s *Server) newRun(ctx context.Context, set *request.TaskSet, c client, began time.Time) *taskRun {
	r := &taskRun{server: s, client: c, ctx: ctx, began: began, spent: spent{until: began}}
	r.Run = request.Run{TaskSet: set, Shell: r, MaxWrite: min(gatherSize, s.limits.MaxEntrySize)}
	return r
}

// limited returns the client's context with the time limit of the task set.
func (r *taskRun) limited() (context.Context, context.CancelFunc) {
	if r.MaxDuration == 0 {
		return r.ctx, func() {}
	}
	return context.WithDeadline(r.ctx, r.began.Add(r.MaxDuration))
}

// first returns the request of the task set's first task.
func (r *taskRun) first() *received { return r.Tasks[0].Owner.(*received) }

// Lock implements request.Shell.
func (r *taskRun) Lock() *request.Executor { return r.server.executor.lock() }

// Unlock implements request.Shell.
func (r *taskRun) Unlock() { r.server.executor.unlock() }

// Go implements request.Shell. Short scans are the most frequent tasks with a goroutine, and nothing refers
// to them after their answer unless they wait. So their memory is still reused.
func (r *taskRun) Go(next func()) bool {
	if !r.ShortScans() {
		for _, t := range r.Tasks {
			t.Owner.(*received).moved = true
		}
	}
	return r.client.spawn(next)
}

// Fork implements request.Shell.
func (r *taskRun) Fork(set *request.TaskSet) *request.Run {
	other := *r
	other.TaskSet, other.Shell = set, &other
	return &other.Run
}

// Announce implements request.Shell.
func (r *taskRun) Announce() {
	r.server.announce(r.ctx, r.Tasks[0])
	r.Start()
}

// Wait implements request.Shell.
func (r *taskRun) Wait() {
	req := r.first()
	req.moved = true
	r.Detach(func() {
		ctx, cancel := r.limited()
		defer cancel()
		select {
		case step := <-req.woken:
			r.in(&r.waited)
			r.Woken(step)
		case <-ctx.Done():
			r.in(&r.waited)
			r.GiveUp(ctx.Err())
		}
	})
}

// TakeWake implements request.Shell.
func (r *taskRun) TakeWake() (_ request.Step, woken bool) {
	select {
	case step := <-r.first().woken:
		return step, true
	default:
		return 0, false
	}
}

// Snapshot implements request.Shell.
func (r *taskRun) Snapshot() (_ storage.Snapshot, ready bool, _ error) {
	r.countLatched()
	ctx, cancel := r.limited()
	asked := storage.Ask(ctx, r.server.storage, r.Target)
	wait := func() (storage.Snapshot, error) {
		defer cancel()
		r.in(&r.waited)
		defer r.in(&r.confirmed)
		return asked.Wait(ctx)
	}
	if asked.Ready() || r.Detached {
		snap, err := wait()
		return snap, true, err
	}
	if !r.Detach(func() { r.GotSnapshot(wait()) }) {
		asked.Drop()
		cancel()
	}
	return nil, false, nil
}

// Read implements request.Shell. A detached reader first waits for room, unless others wait for its latches.
func (r *taskRun) Read(snap storage.Snapshot, err error) {
	r.countLatched()
	ctx := r.ctx
	if r.Detached {
		limited, cancel := r.limited()
		defer cancel()
		ctx = limited
	}
	if r.Detached && !r.Latched() && err == nil {
		var leave func()
		if leave, err = r.client.room(ctx, r.UsesTimeSlices()); err != nil {
			_ = snap.Close() // nothing was read from it
		}
		defer leave()
	}
	r.execute(ctx, snap, err)
}

// execute executes the commands on a snapshot, or ends them with err if no snapshot could be taken.
func (r *taskRun) execute(ctx context.Context, snap storage.Snapshot, err error) {
	now := r.server.now()
	for all := false; !all; {
		r.in(&r.waited)
		latched, before := r.Latched(), r.reading-r.counted
		if err == nil && r.UsesTimeSlices() {
			all, err = r.executeInSlices(ctx, snap, now)
		} else {
			all = r.Execute(ctx, snap, err, now)
			r.in(&r.reading)
		}
		countTasks(r.meters, r.until, usage.Amount{ReadTime: max(0, r.reading-r.counted-before)}, r.Tasks)
		r.Executed()
		if !latched {
			_ = r.client.flushLarge()
		}
	}
}

// BeginRead implements request.Shell.
func (r *taskRun) BeginRead() {
	r.countLatched()
	r.in(&r.waited)
}

// EndRead implements request.Shell.
func (r *taskRun) EndRead() {
	before := r.reading
	r.in(&r.reading)
	countTasks(r.meters, r.until, usage.Amount{ReadTime: r.reading - before}, r.Tasks)
}

// executeInSlices is TaskSet.Execute for a task set that needs time slices. Its slice ends before the answers
// are sent, because the client may receive them slowly. If the task set gets no slice, the snapshot is
// closed, and the tasks end with err.
func (r *taskRun) executeInSlices(ctx context.Context, snap storage.Snapshot, now time.Time) (all bool, err error) {
	req := r.first()
	long := r.server.beginLongRead(ctx, r.ctx, req)
	long.count = func(work time.Duration) { r.server.countWork(r.ctx, req, work) }
	if err = long.Checkpoint(); err != nil {
		_ = snap.Close() // an error does not invalidate what was read
	}
	all = r.Execute(long, snap, err, now)
	r.in(&r.reading)
	long.End()
	r.waited, r.reading, r.counted = r.waited+long.waited, r.reading-long.waited, r.counted+long.counted
	return all, err
}

// Write implements request.Shell.
func (r *taskRun) Write(p *request.Proposal) {
	r.countLatched()
	ctx, cancel := r.limited()
	soFar := r.spent
	inTime := context.AfterFunc(ctx, func() {
		if late := p.Expire(ctx.Err()); len(late) > 0 {
			soFar.in(&soFar.writing)
			soFar.noteIn(late)
			r.client.answerLate(late)
		}
	})
	outcome := func(err error) {
		inTime()
		cancel()
		r.in(&r.writing)
		if late := p.End(err); len(late) > 0 {
			r.client.written(late)
		}
	}
	r.server.submitting.RLock()
	defer r.server.submitting.RUnlock()
	if err := r.server.checkAgain(r.Writers()); err != nil {
		outcome(err)
		return
	}
	r.sampleCommits()
	writes, term := r.Writes()
	r.server.write(ctx, r.Target, term, writes, outcome)
}

// Answer implements request.Shell.
func (r *taskRun) Answer(tasks []*request.Task) {
	r.noteIn(tasks)
	r.client.answer(tasks)
}

// countLatched records the wait for latches once for each task.
func (r *taskRun) countLatched() {
	if !r.latched && r.Latched() {
		r.server.metrics.latchWait.observe(time.Since(r.began), uint64(len(r.Tasks)))
	}
	r.latched = true
}
