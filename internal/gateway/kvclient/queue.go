package kvclient

import (
	"context"
	stderrors "errors"
	"math/rand/v2"
	"sync"
	"time"
)

// queue lets the requests for a key take turns. Without it, 64 clients that add to one counter would read the
// same value, 63 of them would have a conflict, and all of these would begin again.
type queue struct {
	mu   sync.Mutex
	keys map[string]*line
}

// line has the requests for one key.
type line struct {
	// turn is full while a request has the key. Blocked senders proceed in the order of their arrival.
	turn     chan struct{}
	requests int // guarded by the queue's mu
}

// take waits for a key, and returns the function that releases it.
func (q *queue) take(ctx context.Context, key string) (release func(), err error) {
	q.mu.Lock()
	l := q.keys[key]
	if l == nil {
		if q.keys == nil {
			q.keys = make(map[string]*line)
		}
		l = &line{turn: make(chan struct{}, 1)}
		q.keys[key] = l
	}
	l.requests++
	q.mu.Unlock()
	leave := func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if l.requests--; l.requests == 0 {
			delete(q.keys, key)
		}
	}
	select {
	case l.turn <- struct{}{}:
		return func() { <-l.turn; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}

var errContention = Errorf(Conflict, "other requests have used the same keys until the time limit, and nothing was written: "+
	"try again")

// again is the error of an attempt that has written nothing and never will, and that may succeed if it begins
// again. reason is the request's error if no time remains.
type again struct{ reason error }

func (a again) Error() string { return a.reason.Error() }

// longestPause is short, because other gateways do not pause while they succeed.
const longestPause = 16 * time.Millisecond

// repeat waits for the turn of a request, and makes attempts until one has a final result.
func (c *Client) repeat(ctx context.Context, r *Request, attempt func(context.Context, *Request) (Result, error),
) (Result, error) {
	for _, key := range r.Keys() { // they are sorted, so no cycle of waits can form
		release, err := c.queue.take(ctx, string(key))
		if err != nil {
			return Result{}, errContention
		}
		defer release()
	}
	for pause := time.Millisecond; ; pause = min(2*pause, longestPause) {
		res, err := attempt(ctx, r)
		a, ok := stderrors.AsType[again](err)
		if !ok {
			return res, err
		}
		if sleep(ctx, rand.N(pause)) != nil || ctx.Err() != nil {
			return Result{}, a.reason
		}
		c.onRetry()
	}
}

// detached returns a context with the deadline of ctx that its caller cannot cancel. A write that is
// cancelled has an unknown outcome, and may leave locks.
func detached(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline)
	}
	return context.WithCancel(context.WithoutCancel(ctx))
}
