package kvclient

import (
	"context"
	stderrors "errors"
	"math/rand/v2"
	"sync"
	"time"
)

// queue lets requests take turns, with one line for each name.
type queue[Name comparable] struct {
	mu    sync.Mutex
	lines map[Name]*line
}

type line struct {
	// turns has an element for each request that has a turn. Blocked senders proceed in the order of arrival.
	turns    chan struct{}
	requests int // guarded by the queue's mu
}

// take waits until fewer than width requests have a turn in a line. release ends this request's turn.
func (q *queue[Name]) take(ctx context.Context, name Name, width int) (release func(), err error) {
	q.mu.Lock()
	l := q.lines[name]
	if l == nil {
		if q.lines == nil {
			q.lines = make(map[Name]*line)
		}
		l = &line{turns: make(chan struct{}, width)}
		q.lines[name] = l
	}
	l.requests++
	q.mu.Unlock()
	leave := func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if l.requests--; l.requests == 0 {
			delete(q.lines, name)
		}
	}
	select {
	case l.turns <- struct{}{}:
		return func() { <-l.turns; leave() }, nil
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

// repeat waits until a request has its keys for itself, and makes attempts until one has a final result.
// Without the turns, 64 clients that add to one counter would read the same value, 63 of them would have a
// conflict, and all of these would begin again.
func (c *Client) repeat(ctx context.Context, r *Request, attempt func(context.Context, *Request) (Result, error),
) (Result, error) {
	for _, key := range r.Keys() { // they are sorted, so no cycle of waits can form
		release, err := c.writes.take(ctx, string(key), 1)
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
		if !Pause(ctx, rand.N(pause)) {
			return Result{}, a.reason
		}
		c.onRetry()
	}
}

// Pause waits for a time, and reports whether ctx is still alive afterwards.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
