package replica

import (
	"context"
	stderrors "errors"
	"runtime"
	"sync"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Apply replicates a command and returns its result. It can be called on any host, which passes the command
// to the leader. While there is no leader, it waits until ctx ends. After an error, OutcomeOf returns whether
// the command may still take effect. Commands of concurrent callers share log entries and syncs. The
// caller may reuse the command's memory when Apply has returned.
func (g *Group) Apply(ctx context.Context, command []byte, options ...Option) (Result, error) {
	c, err := newCall(command, options)
	if err != nil {
		return Result{}, err
	}
	return g.apply(ctx, &c)
}

func (g *Group) apply(ctx context.Context, c *call) (Result, error) {
	// failed is the outcome to report if no attempt succeeds. It becomes Undetermined once the command was sent
	// to a leader that stopped answering, because that attempt may have been applied.
	failed := Rejected
	for {
		answer := g.propose(ctx, c)
		if answer.Outcome == machine.Rejected && !c.local && canRetry(answer.Err) {
			if to := g.findLeader(ctx); to.Leader != "" {
				answer = g.forward(ctx, to, c)
			}
		}
		r, err, retry := resultOf(&answer)
		if answer.Outcome == machine.Undetermined && c.Kind == machine.Once && stderrors.Is(answer.Err, errLeaderGone) {
			failed, retry = Undetermined, true
		}
		if !retry || c.local {
			if failed == Undetermined && OutcomeOf(err) == Rejected {
				err = &Error{Undetermined, stderrors.Unwrap(err)}
			}
			return r, err
		}
		if err := g.pause(ctx); err != nil {
			return Result{}, &Error{failed, err}
		}
	}
}

// resultOf returns the answer as Apply does. retry is set if another attempt may succeed.
func resultOf(answer *machine.Answer) (r Result, err error, retry bool) {
	switch {
	case answer.Expired:
		return r, &Error{Undetermined, ErrClientExpired}, false // an earlier attempt may have been applied
	case answer.Outcome == machine.Applied:
		return Result{Data: answer.Data, Index: answer.Index, Repeated: answer.Repeated}, nil, false
	}
	cause, retry := translate(answer.Err)
	return r, &Error{Outcome(answer.Outcome), cause}, retry && answer.Outcome == machine.Rejected
}

// Go proposes a command and does not wait. It works only on the leader's host, and rejects the command with
// ErrNoLeader elsewhere. done is called exactly once, perhaps before Go returns. It must be short, and must
// not wait for the group. But it may call Go. The caller may reuse the command's memory when Go has returned.
//
// Nothing is sent again. So the commands that one goroutine passes to Go are applied in this order, except
// for those that are rejected.
func (g *Group) Go(ctx context.Context, command []byte, done func(Result, error), options ...Option) {
	c, err := newCall(command, options)
	if err != nil {
		done(Result{}, err)
		return
	}
	finish := func(a machine.Answer) {
		r, err, _ := resultOf(&a)
		done(r, err)
	}
	if ctx.Done() != nil && ctx.Err() == nil {
		finish = g.untilDone(ctx, finish)
	}
	flush, err := g.admit(ctx, &c, finish)
	if err != nil {
		finish(machine.Answer{Outcome: machine.Rejected, Err: err})
	}
	if flush {
		go g.flush() // until it runs, the caller may add commands
	}
}

// untilDone wraps finish so that it is called exactly once: with the answer, or with Undetermined as soon as
// ctx ends, whichever comes first.
func (g *Group) untilDone(ctx context.Context, finish func(machine.Answer)) func(machine.Answer) {
	if !g.queue.enter() {
		return finish // it is called with the reason why the group has ended
	}
	var once sync.Once
	stop := context.AfterFunc(ctx, func() {
		defer g.queue.users.Done()
		once.Do(func() { finish(machine.Answer{Outcome: machine.Undetermined, Err: ctx.Err()}) })
	})
	return func(a machine.Answer) {
		if stop() {
			defer g.queue.users.Done()
		}
		once.Do(func() { finish(a) })
	}
}

// Option changes a call of Apply or Go.
type Option struct{ set func(*call) }

// call is a command with its options.
type call struct {
	machine.Command
	// term, unless 0, is the only term in which the command may be proposed.
	term  uint64
	local bool
}

func newCall(command []byte, options []Option) (call, error) {
	c := call{Command: machine.Command{Data: command}}
	if len(options) > 0 {
		c = c.with(options)
	}
	switch {
	case len(command)+len(c.Extensions) > MaxCommand:
		return c, &Error{Rejected, ErrTooLarge}
	case c.Kind == machine.Once && c.Numbers[1] == 0:
		return c, &Error{Rejected, errNoNumber}
	}
	return c, nil
}

// with sets options. It works on a copy of the call, because the options make the call escape to the heap. So
// a call without options needs no allocation.
func (c call) with(options []Option) call {
	for _, o := range options {
		o.set(&c)
	}
	return c
}

// InTerm makes Apply reject the command with ErrTermChanged unless the group is still in this term, which
// Status and Lead name. So no other host has led since.
func InTerm(term uint64) Option { return Option{func(c *call) { c.term = term }} }

// Local makes Apply reject the command with ErrNoLeader unless this host leads, instead of waiting for a
// leader or passing the command on.
func Local() Option { return Option{func(c *call) { c.local = true }} }

// WithExtensions passes bytes beside the command to the state machine, as Entry.Extensions: for example the
// ID of a trace. They count for MaxCommand. Until all members can read them, the command is rejected with
// ErrUnsupported.
func WithExtensions(extensions []byte) Option {
	return Option{func(c *call) { c.Extensions = extensions }}
}

// Once makes a command safe to repeat after an error, also by another process. client is from
// Group.RegisterClient. seq numbers the client's commands from 1. A command with the same number as the
// client's last one is not applied, and returns the first result with Result.Repeated. A client must wait for
// the result of a command before the next one.
func Once(client, seq uint64) Option {
	return Option{func(c *call) { c.Kind, c.Numbers = machine.Once, [3]uint64{client, seq} }}
}

// maxClients is the number of clients that a group remembers.
const maxClients = 10_000

// RegisterClient registers a client for commands with the option Once, and returns its number. The group
// remembers the 10,000 clients that were active last. The commands of the others end with ErrClientExpired.
func (g *Group) RegisterClient(ctx context.Context) (client uint64, err error) {
	for {
		client = newNumber()
		c := call{Command: machine.Command{Kind: machine.Register, Numbers: [3]uint64{client, maxClients}}}
		if _, err = g.apply(ctx, &c); err == nil || ctx.Err() != nil || g.over() {
			return client, err
		}
		if OutcomeOf(err) == Rejected { // otherwise another client can be registered at once
			return 0, err
		}
	}
}

// propose applies a command if this host leads the group, and rejects it otherwise.
func (g *Group) propose(ctx context.Context, c *call) machine.Answer {
	if c.Extended() {
		g.askOutdated(ctx)
	}
	w := g.h.waiters.Get().(*waiter)
	flush, err := g.admit(ctx, c, w.done)
	if err != nil {
		g.h.waiters.Put(w)
		return machine.Answer{Outcome: machine.Rejected, Err: err}
	}
	if flush {
		runtime.Gosched() // other callers may add commands
		g.flush()
	}
	select {
	case a := <-w.answer: // also when the group ends
		g.h.waiters.Put(w)
		return a
	case <-ctx.Done():
		return machine.Answer{Outcome: machine.Undetermined, Err: ctx.Err()}
	}
}

// waiter receives the answer to one command. It can be used again when the answer has come.
type waiter struct {
	answer chan machine.Answer
	done   func(machine.Answer)
}

func newWaiter() any {
	answer := make(chan machine.Answer, 1)
	return &waiter{answer, func(a machine.Answer) { answer <- a }}
}

// admit adds a command to those that are proposed next. Without an error, done is called exactly once. It
// must be short. With flush, the caller must call g.flush.
func (g *Group) admit(ctx context.Context, c *call, done func(machine.Answer)) (flush bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if err := g.Err(); err != nil {
		return false, err
	}
	id := g.region.Load()
	if id == 0 {
		return false, g.notHere()
	}
	if c.term != 0 {
		if v := g.view(); v != nil && v.Term > c.term {
			return false, ErrTermChanged
		}
	}
	v, err := machine.Leads(g.h.store, id)
	if err == nil && (v.Term < c.term || g.stuck.Load() || g.h.leaving.Load()) {
		err = &region.NotLeaderError{} // this host's term is outdated, or it is giving up its leadership
	}
	if err == nil && c.Extended() {
		err = g.h.checkExtended(v.Region)
	}
	if err != nil {
		return false, err
	}
	if !c.Kind.Ordered() {
		machine.Propose(g.h.store, v, machine.Position{Term: v.Term}, 0, []machine.Command{c.Command}, func(err error) {
			done(machine.AnswerOf(err))
		})
		return false, nil
	}
	size := costOf(&c.Command)
	if g.waiting.Add(size) > int64(g.h.settings.Load().MaxWaitingBytes) {
		g.waiting.Add(-size)
		return false, ErrBusy
	}
	flush, ok := g.queue.add(v.Term, &c.Command, done)
	if !ok {
		return false, g.cause()
	}
	return flush, nil
}
