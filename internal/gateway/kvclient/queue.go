package kvclient

import (
	"context"
	stderrors "errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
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
	// turns has an element for each request that has a turn. Blocked senders proceed in the order of arrival.
	turns    chan struct{}
	requests int // guarded by the queue's mu
	// small is set if the last read has found a small value.
	small atomic.Bool
}

// enter adds a request to the line of a key, in which width requests can have a turn at once. It returns the
// number of requests in the line, and the function that removes this one.
func (q *queue) enter(key string, width int) (l *line, requests int, leave func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if l = q.keys[key]; l == nil {
		if q.keys == nil {
			q.keys = make(map[string]*line)
		}
		l = &line{turns: make(chan struct{}, width)}
		q.keys[key] = l
	}
	l.requests++
	return l, l.requests, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if l.requests--; l.requests == 0 {
			delete(q.keys, key)
		}
	}
}

func (l *line) await(ctx context.Context) error {
	select {
	case l.turns <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// take waits until a write has a key for itself, and returns the function that releases it.
func (q *queue) take(ctx context.Context, key string) (release func(), err error) {
	l, _, leave := q.enter(key, 1)
	if err := l.await(ctx); err != nil {
		leave()
		return nil, err
	}
	return func() { <-l.turns; leave() }, nil
}

const (
	// readers is the number of reads of a key that need no turn, and the number of turns for the others.
	readers    = 8
	smallValue = 64 << 10
)

// read calls get, which reads a key and returns the size of its value. Many reads of one key take turns,
// unless the value is known to be small. When a value of 8 MiB changes, its 10,000 long polls would otherwise
// ask the stores for 80 GiB at once.
func (q *queue) read(ctx context.Context, key string, get func() (size int, err error)) error {
	l, requests, leave := q.enter(key, readers)
	defer leave()
	if requests > readers && !l.small.Load() {
		if err := l.await(ctx); err != nil {
			return err
		}
		if l.small.Load() {
			<-l.turns
		} else {
			defer func() { <-l.turns }()
		}
	}
	size, err := get()
	if err == nil {
		l.small.Store(size <= smallValue)
	}
	return err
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
		release, err := c.writes.take(ctx, string(key))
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
