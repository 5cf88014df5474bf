package sim

import (
	"context"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/sim/world"
)

// ownEnv lets Shoal's own client (package keyclient) run among the events. The client's code is the
// product's. Each of its calls runs on a thread, which its context names.
type ownEnv struct{ cl *client }

// ownContext ends at the deadline of its thread, or when the client dies.
type ownContext struct {
	context.Context
	*thread
	// dead is shared by the contexts of one transaction. A dead client sends nothing, and leaves its locks.
	dead *bool
}

func (c *ownContext) Err() error {
	if *c.dead || c.cl.c.w.Now() >= c.deadline {
		return context.DeadlineExceeded
	}
	return nil
}

func (c *ownContext) on(t *thread) *ownContext { return &ownContext{c.Context, t, c.dead} }

const (
	// ownLosses is the probability that the client gives up on a request which still arrives, possibly late.
	ownLosses = 0.04
	// ownFallbacks is the probability that a prewrite of a parallel commit gets ordinary locks (T36).
	ownFallbacks = 0.08
	// ownGrace is the time of keyclient.Env.Outlast.
	ownGrace = 5 * time.Second
)

var errNoAnswer = errors.NewNoStackError("no answer")

// Timestamp implements keyclient.Env.
func (ownEnv) Timestamp(ctx context.Context) (uint64, error) {
	if ts := ctx.(*ownContext).timestamp(); ts != 0 {
		return ts, nil
	}
	return 0, errNoAnswer
}

// Locate implements keyclient.Env.
func (e ownEnv) Locate(ctx context.Context, stored []byte) (r *metapb.Region, leader *metapb.Peer, err error) {
	ctx.(*ownContext).Await(func(end func()) {
		e.cl.c.sched.locate(e.cl.p, stored, func(found *metapb.Region, led *metapb.Peer) {
			r, leader = found, led
			end()
		})
	})
	if r == nil {
		return nil, nil, errNoAnswer
	}
	return r, leader, nil
}

// LocateRange implements keyclient.Env. It looks the regions up one by one, so they need not fit together.
func (e ownEnv) LocateRange(ctx context.Context, stored keyrange.Range, limit int) (found []keyclient.Located) {
	for key := stored.Start; len(found) < limit && len(key) > 0 && stored.Contains(key); {
		r, leader, err := e.Locate(ctx, key)
		if err != nil {
			break
		}
		found = append(found, keyclient.Located{Region: r, Leader: leader})
		key = r.EndKey
	}
	return found
}

// Exchange implements keyclient.Env.
func (e ownEnv) Exchange(ctx context.Context, calls []keyclient.Call) {
	own, pending := ctx.(*ownContext), len(calls)
	own.Await(func(end func()) {
		for i := range calls {
			*own.dead = *own.dead || world.Chance(e.cl.rng, mortality)
			e.send(own, &calls[i], func() {
				if pending--; pending == 0 {
					end()
				}
			})
		}
	})
}

// send sends one call, and then calls done.
func (e ownEnv) send(ctx *ownContext, call *keyclient.Call, done func()) {
	c, req := e.cl.c, call.Request
	s := c.storeWith(req.GetContext().Peer.StoreId)
	if call.Err = errNoAnswer; ctx.Err() != nil || s == nil {
		call.Unsent = true
		done()
		return
	}
	if q, ok := req.(*kvrpcpb.PrewriteRequest); ok && q.UseAsyncCommit && world.Chance(e.cl.rng, ownFallbacks) {
		q.MaxCommitTs = 1 // no store can choose such a commit timestamp
	}
	e.cl.note(req.(proto.Message))
	serve := func(answer func(any)) { s.front.handle(req, answer) }
	if world.Chance(e.cl.rng, ownLosses) {
		delay := time.Duration((&draft{rng: e.cl.rng}).amount(float64(time.Microsecond), float64(longestEcho)))
		e.cl.p.After(delay, func() { c.call(e.cl.p, s.p, answerTimeout, serve, func(any) {}) })
		e.cl.p.After(world.Between(e.cl.rng, 0, 20*time.Millisecond), done)
		return
	}
	c.call(e.cl.p, s.p, answerTimeout, serve, func(resp any) {
		if answer, ok := resp.(keyclient.Response); ok {
			call.Response, call.Err = answer, nil
		}
		done()
	})
}

// Pause implements keyclient.Env.
func (e ownEnv) Pause(ctx context.Context, d time.Duration) bool {
	ctx.(*ownContext).Await(func(end func()) { e.cl.p.After(world.Between(e.cl.rng, d/2, d), end) })
	return ctx.Err() == nil
}

// Now implements keyclient.Env.
func (e ownEnv) Now() time.Duration { return time.Duration(e.cl.c.w.Now()) }

// Outlast implements keyclient.Env. Sometimes the client stalls first, so that gc may pass its transaction.
func (e ownEnv) Outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	own := ctx.(*ownContext)
	if world.Chance(e.cl.rng, 0.1) {
		e.Pause(ctx, 2*longThought)
	}
	deadline := max(own.deadline, e.cl.c.w.Now()) + world.Time(ownGrace)
	return own.on(&thread{Program: own.Program, cl: e.cl, deadline: deadline}), func() {}
}

// Beside implements keyclient.Env. Work that is not wanted goes on, and its result is ignored.
func (e ownEnv) Beside(ctx context.Context, work func(context.Context)) (end func(wanted bool)) {
	own, done, wake := ctx.(*ownContext), false, func() {}
	e.cl.spawn(time.Duration(own.deadline-e.cl.c.w.Now()), func(t *thread) {
		work(own.on(t))
		done = true
		e.cl.p.Soon(0, wake)
	})
	return func(wanted bool) {
		if wanted && !done {
			own.Await(func(end func()) { wake = end })
		}
	}
}

// Every implements keyclient.Env.
func (e ownEnv) Every(ctx context.Context, d time.Duration, work func(context.Context)) (stop func()) {
	stopped := false
	var run func()
	run = func() {
		if !stopped && ctx.Err() == nil {
			e.cl.spawn(d, func(t *thread) {
				work(ctx.(*ownContext).on(t))
				e.cl.p.After(d, run)
			})
		}
	}
	e.cl.p.After(d, run)
	return func() { stopped = true }
}

// Background implements keyclient.Env.
func (e ownEnv) Background(ctx context.Context, work func(context.Context)) {
	e.cl.spawn(resolveBy, func(t *thread) { work(ctx.(*ownContext).on(t)) })
}
