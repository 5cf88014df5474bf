package server

import (
	stderrors "errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// sequencer gives requests access to a machine. machine.Sequencer determines their order; this type locks the
// machine, lets requests wait, and writes their Saves.
type sequencer struct {
	t *term
	// saved receives the result of each write; it may be nil.
	saved func(error)
	// waited measures how long calls wait for the lock.
	waited prometheus.Observer
	// mu guards the machine and the queue of requests. It is never held during a write.
	mu    sync.RWMutex
	order machine.Sequencer
	// saves counts the saves that have ended, so that a cache of the durable state can detect that it is
	// outdated. It changes under mu.
	saves atomic.Uint64
}

// proposal is a call into the machine.
type proposal = machine.Proposal

// lock acquires mu for a call into the machine, and returns the time of the call.
func (d *sequencer) lock() machine.Now {
	at, began := d.t.now(), time.Now()
	d.mu.Lock()
	d.waited.Observe(time.Since(began).Seconds())
	return at
}

// propose calls the machine once, and writes nothing.
func (d *sequencer) propose(q proposal) (*machine.Save, error) {
	at := d.lock()
	defer d.mu.Unlock()
	return q(at)
}

// allocate, change and report return when the request's data is durable.
func (d *sequencer) allocate(q proposal) error { return d.serve(machine.Allocation, q) }
func (d *sequencer) change(q proposal) error   { return d.serve(machine.Change, q) }
func (d *sequencer) report(q proposal) error   { return d.serve(machine.Report, q) }

func (d *sequencer) serve(kind machine.Kind, q proposal) error {
	r := machine.Request{Kind: kind}
	for d.next(&r, q) == machine.Write {
		r.Failed = d.write(r.Save)
	}
	now := d.t.clocks.Monotonic()
	if kind == machine.Allocation {
		d.t.leadership.AwaitEnd(now)
	}
	return r.Result(now, d.t.leadership.End())
}

// next advances a request to its next write, or to its answer.
func (d *sequencer) next(r *machine.Request, q proposal) machine.Step {
	at := d.lock()
	defer d.mu.Unlock()
	if r.Save != nil {
		d.saves.Add(1)
	}
	step := d.order.Next(r, q, at)
	for step == machine.Wait {
		admitted := make(chan struct{})
		d.order.Await(func() { close(admitted) })
		d.mu.Unlock()
		<-admitted
		at = d.lock()
		step = d.order.Next(r, q, at)
	}
	return step
}

func (d *sequencer) write(save *machine.Save) error {
	began := time.Now()
	absent, err := d.t.store.WriteIfAbsent(save.IfAbsent, metaOps(save.Ops)...)
	switch {
	case err != nil:
		err = &unsavedError{err}
	case !absent:
		err = machine.ErrAlreadyBootstrapped
	}
	d.t.metrics.Wrote(began, err)
	if d.saved != nil {
		d.saved(err)
	}
	return err
}

func metaOps(ops []machine.Op) []meta.Op {
	list := make([]meta.Op, len(ops))
	for i, op := range ops {
		if op.Value == nil {
			list[i] = meta.Delete(op.Key)
		} else {
			list[i] = meta.Put(op.Key, op.Value)
		}
	}
	return list
}

// unsavedError means that a write failed, which ends the term.
type unsavedError struct{ cause error }

func (e *unsavedError) Error() string { return errtext.NotLeader + ": " + e.cause.Error() }
func (e *unsavedError) Unwrap() error { return e.cause }

// Is makes the error match machine.ErrNotLeader.
func (e *unsavedError) Is(target error) bool { return target == machine.ErrNotLeader }

// endsTerm reports whether the leadership was lost, either before the error or because of it.
func endsTerm(err error) bool {
	return stderrors.Is(err, machine.ErrNotLeader)
}
