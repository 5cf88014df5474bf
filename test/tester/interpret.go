package tester

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/wait"
)

// Job is what an interpreter needs.
type Job struct {
	// Name begins the IDs of the records, and differs among the programs of a plan.
	Name    string  `json:"name"`
	Program Program `json:"program"`
	Access  Access  `json:"access"`
	// MaxKey is the stores' limit of keys.
	MaxKey int `json:"max_key"`
	// Outside is set if the cluster has keyspaces, and the program uses none.
	Outside bool `json:"outside,omitempty"`
}

// interpreter runs one program.
type interpreter struct {
	Job
	report func(Record)
	driver driver
	// cluster is the interpreter's own source of timestamps.
	cluster *client.Cluster
	// closing and closed are the times at which the closing of the driver has begun and ended, or 0.
	closing, closed atomic.Int64
	began           time.Time
	// calls counts the calls that have succeeded.
	calls atomic.Int64
}

// Interpret runs a program, and reports its records from several goroutines. It calls finished after the last
// call, while the connection is still open.
func Interpret(ctx context.Context, job Job, report func(Record), finished func()) (err error) {
	in := &interpreter{Job: job, report: report}
	if in.cluster, err = job.Access.connect(); err != nil {
		return err
	}
	defer in.cluster.Close()
	for { // a fault may outlast the timeout of the first attempt
		if in.driver, err = openDriver(ctx, job.Program.Client, job.Access); err == nil {
			break
		}
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
	closeDriver := sync.OnceFunc(in.driver.close)
	defer closeDriver()
	var running sync.WaitGroup
	if job.Program.Close > 0 {
		running.Go(func() {
			wait.Sleep(ctx, job.Program.Close.Duration())
			in.closing.Store(now())
			closeDriver()
			in.closed.Store(now())
		})
	}
	in.began = time.Now()
	for i, t := range job.Program.Threads {
		for n := range t.Copies {
			th := &thread{interpreter: in, ctx: ctx, name: fmt.Sprintf("%s.%d.%d", job.Name, i, n)}
			running.Go(func() {
				for i := 0; i < t.Rounds*len(t.Calls) && (n == 0 && i < len(t.Calls) || in.continues()); i++ {
					th.round = i / len(t.Calls)
					th.run(t.Calls[i%len(t.Calls):][:1])
				}
			})
		}
	}
	running.Wait()
	finished()
	return nil
}

// continues reports whether the threads begin further calls. On a busy machine they get more time, because a
// few calls would test little.
func (in *interpreter) continues() bool {
	const fewCalls, longer = 500, 3
	limit := in.Program.For.Duration()
	if in.calls.Load() < fewCalls {
		limit *= longer
	}
	return time.Since(in.began) < limit && in.closed.Load() == 0
}

// issue returns a new timestamp, or 0 if ctx ends first.
func issue(ctx context.Context, cluster *client.Cluster) uint64 {
	for {
		if scheduler, err := cluster.Scheduler(ctx); err == nil {
			if ts, err := scheduler.GetTimestamp(ctx); err == nil {
				return ts
			}
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return 0
		}
	}
}

// thread is one copy of a Thread.
type thread struct {
	*interpreter
	ctx  context.Context
	name string
	// serial counts the records.
	serial, round int
	// first is the timestamp of the thread's first snapshot.
	first uint64
	// lease and lock are set within the bodies of their calls. leasing is the record of the lease.
	lease   lease
	leasing *Record
	lock    lock
}

func (t *thread) run(calls []Call) {
	for i := range calls {
		if t.ctx.Err() != nil {
			return
		}
		switch c := &calls[i]; c.Op {
		case "update", "view":
			t.transact(c)
		case "get":
			t.get(c)
		case "delete-range":
			t.deleteRange(c)
		case "put", "delete", "add":
			t.set(c)
		case "watch":
			t.watch(c)
		case "lease":
			t.withLease(c)
		case "lock":
			t.withLock(c)
		}
	}
}

func (t *thread) newRecord(op string) *Record {
	t.serial++
	return &Record{ID: fmt.Sprintf("%s.%d", t.name, t.serial), Client: t.Program.Client, Op: op, Began: now()}
}

// attempt is a call in progress, with its context.
type attempt struct {
	ctx    context.Context
	cancel context.CancelFunc
	ending Ending
	// ends is the time from which ctx may have ended, or 0.
	ends  int64
	timer *time.Timer
}

func (t *thread) begin(e Ending) *attempt {
	if e.Every > 1 && t.round%e.Every != 0 {
		e = Ending{}
	}
	a := &attempt{ending: e}
	if e.How == "deadline" {
		a.ends = now() + int64(e.After.Duration())
		a.ctx, a.cancel = context.WithTimeout(t.ctx, e.After.Duration())
	} else {
		a.ctx, a.cancel = context.WithCancel(t.ctx)
	}
	return a
}

// arm starts the timer of a cancel, once.
func (a *attempt) arm() *attempt {
	if a.ending.How != "cancel" || a.ends != 0 {
		return a
	}
	a.ends = now() + int64(a.ending.After.Duration())
	if a.ending.After == 0 {
		a.cancel()
	} else {
		a.timer = time.AfterFunc(a.ending.After.Duration(), a.cancel)
	}
	return a
}

// grace is the least time for which package shoal tries to learn an outcome after a cancel or a Close.
const grace = int64(900 * time.Millisecond)

// finish reports the result of a call, with the errors that its circumstances allow.
func (t *thread) finish(a *attempt, r *Record, err error) {
	ended := now()
	a.cancel()
	if a.timer != nil {
		a.timer.Stop()
	}
	r.Kind = succeeded
	if err != nil {
		r.Kind, r.Text = t.driver.kindOf(err), err.Error()
	}
	if err == errGaveUp {
		r.Kind = gaveUp
	}
	if b, ok := errors.AsType[brokenPromise](err); ok {
		r.Kind = undetermined
		r.wrong("%s", b)
	}
	cutOff := func(since int64, kinds ...Kind) {
		if since != 0 && ended >= since {
			r.may(kinds...)
			if r.Client != goClient || r.Op == "revoke" || ended >= since+grace {
				r.may(undetermined)
			}
		}
	}
	cutOff(a.ends, unavailable, conflict, locked)
	cutOff(t.closing.Load(), invalid, leaseEnded)
	if closed := t.closed.Load(); closed == 0 || closed > r.Began || r.Client != goClient {
		cutOff(t.closing.Load(), unavailable, conflict)
	} else {
		r.must(invalid)
	}
	if ended-r.Began >= int64(time.Minute) {
		r.may(conflict)
	}
	if l := t.leasing; l != nil && ended-l.Began >= int64(l.TTL.Duration())*9/10 { // renewals can be late
		r.may(leaseEnded, lockLost)
	}
	if r.After != 0 && len(r.Writes)+len(r.Reads)+len(r.Scanned) > 0 && r.Kind == succeeded {
		r.Before = issue(t.ctx, t.cluster)
	}
	if err == nil {
		t.calls.Add(1)
	}
	r.Ended = now()
	t.report(*r)
}

// announce reports a record whose writes are about to be sent. If nothing but its time can identify their
// commit, announce sets Record.After, and finish sets Record.Before.
func (t *thread) announce(r *Record) {
	identified := r.Promise.Exact && r.Snapshot != 0
	for _, w := range r.Writes {
		identified = identified || w.Value.isUnique()
	}
	if len(r.Writes) > 0 && !identified {
		r.After = r.Snapshot
		if r.After == 0 {
			r.After = issue(t.ctx, t.cluster)
		}
	}
	t.report(*r)
}

// frame sets Record.After before a read without a timestamp. After the read, finish sets Record.Before.
func (t *thread) frame(c *Call, r *Record) {
	if c.Mode == alone {
		r.After = issue(t.ctx, t.cluster)
	}
}

func (t *thread) get(c *Call) {
	r, key := t.newRecord(c.Op), c.Steps[0].Keys[0]
	t.checkKey(r, key, false)
	t.frame(c, r)
	a := t.begin(c.Ending).arm()
	value, err := t.driver.get(a.ctx, key)
	if err == nil {
		r.Reads = []Read{{Key: key, Value: valueOf(value)}}
	}
	t.finish(a, r, err)
}

func (t *thread) set(c *Call) {
	r := t.newRecord(c.Op)
	w := t.newWrite(r, &c.Steps[0], c.Steps[0].Keys[0], 0)
	r.Writes = []Write{w.Write}
	r.checkTotal(1, len(w.Key)+len(w.data), true)
	t.announce(r)
	a := t.begin(c.Ending).arm()
	commit, err := t.driver.set(a.ctx, c, w)
	r.Commit = commit
	t.finish(a, r, err)
}

// deleteRange needs timestamps before and after the call, because it does not know the keys.
func (t *thread) deleteRange(c *Call) {
	r := t.newRecord(c.Op)
	r.Span, r.After = c.Steps[0].span(), issue(t.ctx, t.cluster)
	r.KeepsLater = c.Steps[0].KeepsLater
	t.report(*r)
	a := t.begin(c.Ending).arm()
	err := t.driver.(rangeDriver).deleteRange(a.ctx, &c.Steps[0])
	if err == nil {
		r.Before = issue(t.ctx, t.cluster)
	}
	t.finish(a, r, err)
}

// moment returns the timestamp that a view or a watch names, or 0.
func (t *thread) moment(c *Call) uint64 {
	switch c.From {
	case "past":
		return t.first
	case "ahead":
		return issue(t.ctx, t.cluster) + timestamp.Span(c.Time.Duration())
	}
	return 0
}

func (t *thread) watch(c *Call) {
	r := t.newRecord(c.Op)
	r.Span, r.Snapshot = c.Steps[0].span(), t.moment(c)
	a := t.begin(Ending{How: "cancel", After: c.Time}).arm()
	err := t.driver.watch(a.ctx, c, r.Snapshot, func(b Batch) bool {
		r.Batches = append(r.Batches, b)
		return len(r.Batches) != c.Steps[0].Break
	})
	t.finish(a, r, err)
}

// withLease needs timestamps before the grant and the revocation, because the lease's keys must outlast them.
func (t *thread) withLease(c *Call) {
	r := t.newRecord(c.Op)
	r.TTL, r.Key, r.After = c.Time, c.Key, issue(t.ctx, t.cluster)
	r.checkTTL(c.Time)
	a := t.begin(c.Ending).arm()
	l, err := t.driver.newLease(a.ctx, c.Time.Duration())
	if err == nil {
		r.Lease = l.id()
	}
	t.finish(a, r, err)
	if err != nil {
		return
	}
	t.lease, t.leasing = l, r
	t.run(c.Body)
	t.release("revoke", c.Release, 0, l.revoke)
	t.lease, t.leasing = nil, nil
}

func (t *thread) release(op string, e Ending, token uint64, call func(context.Context) error) {
	r := t.newRecord(op)
	r.Lease, r.Key, r.Commit, r.After = t.lease.id(), t.leasing.Key, token, issue(t.ctx, t.cluster)
	t.report(*r)
	a := t.begin(e).arm()
	t.finish(a, r, call(a.ctx))
}

// withLock cannot deadlock, because a lease has one lock, and the body takes no other one.
func (t *thread) withLock(c *Call) {
	r := t.newRecord(c.Op)
	r.Lease, r.Key = t.lease.id(), t.leasing.Key
	if c.Mode == "try" {
		r.may(locked)
	}
	t.report(*r)
	a := t.begin(c.Ending).arm()
	held, err := t.lease.lock(a.ctx, r.Key, c.Mode != "try")
	if err == nil {
		r.Commit = held.token()
	}
	t.finish(a, r, err)
	if err != nil {
		return
	}
	t.lock = held
	t.run(c.Body)
	t.lock = nil
	t.release("unlock", c.Release, held.token(), held.unlock)
}

// ownError is the error of a function that gives up, or the value of its panic.
type ownError struct{}

func (ownError) Error() string { return "the function gives up" }

var errGaveUp error = ownError{}

func (t *thread) transact(c *Call) {
	r, at := t.newRecord(c.Op), t.moment(c)
	t.frame(c, r)
	a := t.begin(c.Ending)
	runs, returned := 0, error(nil)
	commit, err := catch(func() (uint64, error) {
		return t.driver.transact(a.ctx, c, at, func(tx transaction) error {
			if runs > 0 {
				began := r.Began
				r.Kind, r.Ended = repeated, now()
				t.report(*r)
				r = t.newRecord(c.Op)
				r.Began = began
			}
			r.Promise, r.Past = t.driver.promise(c), at != 0 || c.From == "stale"
			f := &function{thread: t, call: c, record: r, tx: tx, buffer: map[Key]write{}, read: map[Key]bool{}}
			runs++
			returned = errGaveUp // if it panics
			returned = f.run(a, runs-1)
			return returned
		})
	})
	if returned == errGaveUp && err != errGaveUp {
		r.wrong("the function's own error has become %v", err)
	}
	if r.ignored != nil && err == nil {
		r.wrong("it succeeds although its function has ignored the error %v", r.ignored)
	}
	if runs > 1 && c.Op == "view" {
		r.wrong("a view has run %d times", runs)
	}
	if c.From == "ahead" { // later commits may still change what it has read
		r.Snapshot, r.Reads, r.Scanned = 0, nil, nil
		r.may(invalid)
	}
	r.Commit, t.first = commit, cmp.Or(t.first, r.Snapshot)
	t.finish(a, r, err)
}

// catch calls a function, and converts a panic with errGaveUp into that error.
func catch(call func() (uint64, error)) (_ uint64, err error) {
	defer func() {
		if p := recover(); p == errGaveUp {
			err = errGaveUp
		} else if p != nil {
			panic(p)
		}
	}()
	return call()
}
