package gateway

import (
	"context"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/wait"
)

// The puts that wait for a lock at one gateway form a line. Only the first one waits in the queue of the
// key's store (kvclient.LockWaiter), with the time of its arrival here. So a thousand waiters cost the
// cluster no more than one.

const (
	// maxWaiters limits the line of one key. Waiters also count as watchers.
	maxWaiters = 1000
	// maxLockValue limits what a waiter keeps in memory.
	maxLockValue = 8 << 10
	// checkLeasesEvery is the pause between two reads of the waiters' leases, or checkLeasesShare times the
	// duration of the last read if that is longer. checkLeasesTimeout limits a read, and the pause.
	checkLeasesEvery, checkLeasesShare, checkLeasesTimeout = 250 * time.Millisecond, 10, 5 * time.Second
)

// lockLines has the waiters by key, in the order of their arrival.
type lockLines struct {
	mu    sync.Mutex
	byKey map[string][]lockWaiter
}

type lockWaiter struct {
	lease lease.ID
	// turn is closed when the waiter may ask the store.
	turn chan struct{}
}

// giveTurn must be called with the lines' mu.
func (w lockWaiter) giveTurn() {
	if !isClosed(w.turn) {
		close(w.turn)
	}
}

// join appends a waiter to the line of a key.
func (l *lockLines) join(key string, id lease.ID) (lockWaiter, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.byKey[key]) >= maxWaiters {
		return lockWaiter{}, busy("%d waiters for one lock", maxWaiters)
	}
	if l.byKey == nil {
		l.byKey = make(map[string][]lockWaiter)
	}
	w := lockWaiter{id, make(chan struct{})}
	if l.byKey[key] = append(l.byKey[key], w); len(l.byKey[key]) == 1 {
		close(w.turn)
	}
	return w, nil
}

// leave removes a waiter, and lets the first one try. If the waiter has got the lock, the others with its
// lease try too: a client that has repeated its request must not wait for a lock that it holds.
func (l *lockLines) leave(key string, w lockWaiter, holds bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rest := slices.DeleteFunc(l.byKey[key], func(other lockWaiter) bool { return other == w })
	if l.byKey[key] = rest; len(rest) == 0 {
		delete(l.byKey, key)
	}
	for i, other := range rest {
		if i == 0 || holds && other.lease == w.lease {
			other.giveTurn()
		}
	}
}

// leases returns the leases of all waiters.
func (l *lockLines) leases() (ids []lease.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.byKey {
		for _, w := range line {
			ids = append(ids, w.lease)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// wake lets the waiters with these leases try at once. The IDs are sorted.
func (l *lockLines) wake(ids []lease.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.byKey {
		for _, w := range line {
			if _, found := slices.BinarySearch(ids, w.lease); found {
				w.giveTurn()
			}
		}
	}
}

// watchLeases wakes the waiters whose leases have ended, until ctx ends. Their attempts then fail, wherever
// they are in the line. One read serves all waiters, whereas a change feed would deliver every renewal.
func (c *spaceClient) watchLeases(ctx context.Context) {
	for pause := checkLeasesEvery; wait.Sleep(ctx, pause); {
		began := time.Now()
		if ids := c.locks.leases(); len(ids) > 0 {
			limited, cancel := context.WithTimeout(ctx, checkLeasesTimeout)
			ended, _ := c.EndedLeases(limited, ids) // the next read follows soon
			cancel()
			c.locks.wake(ended)
		}
		pause = min(max(checkLeasesEvery, checkLeasesShare*time.Since(began)), checkLeasesTimeout)
	}
}

// takesLock reports whether the request of a PUT writes an absent key with a lease.
func takesLock(r *kvclient.Request) bool {
	return r.Ops[0].Lease != 0 && len(r.Checks) == 1 && r.Checks[0].Condition == kvclient.Absent
}

// locker is a call that waits for a lock.
type locker struct {
	*call
	request *kvclient.Request
	waiter  *kvclient.LockWaiter
	// over fires when the time to wait is over.
	over <-chan time.Time
}

// lock applies a put as soon as its key is absent.
func (c *call) lock(r *kvclient.Request, timeout time.Duration) (res kvclient.Result, err error) {
	switch put := r.Ops[0]; {
	case !takesLock(r):
		return res, kvclient.Errorf(kvclient.Invalid, "a put with wait takes a lock, and needs a lease and If-None-Match: *")
	case len(put.Value) > maxLockValue:
		return res, kvclient.Errorf(kvclient.TooLarge, "the value of a lock has at most %d KiB", maxLockValue>>10)
	}
	l := locker{call: c, request: r, over: time.After(timeout)}
	if timeout == 0 {
		return l.try(kvclient.LastTry)
	}
	if err := r.Validate(c.client.Raw()); err != nil {
		return res, err
	}
	key := r.Ops[0].Key
	w, err := c.client.locks.join(string(key), r.Ops[0].Lease)
	if err != nil {
		return res, err
	}
	l.waiter = c.client.NewLockWaiter(key)
	defer func() { c.client.locks.leave(string(key), w, err == nil) }()
	if res, err = l.takeInTurn(w.turn); err != nil {
		l.waiter.Leave(c.r.Context())
	}
	return res, err
}

// takeInTurn waits until turn is closed, and then in the store's queue.
func (l *locker) takeInTurn(turn <-chan struct{}) (kvclient.Result, error) {
	if !isClosed(turn) {
		if res, err := l.try(kvclient.Yield); err != kvclient.ErrTaken {
			return res, err
		}
		if over, err := l.await(turn, l.over); over || err != nil {
			return l.giveUp(err)
		}
	}
	for {
		how, over, err := l.next()
		if over || err != nil {
			return l.giveUp(err)
		}
		if res, err := l.try(how); err != kvclient.ErrTaken {
			return res, err
		}
	}
}

// next is LockWaiter.Next, but also ends when the time is over or the call is interrupted.
func (l *locker) next() (how kvclient.Locking, over bool, err error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(l.r.Context()))
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		how, _ = l.waiter.Next(ctx) // it fails only after cancel
	}()
	over, err = l.await(answered, l.over)
	cancel()
	<-answered
	return how, over, err
}

func (l *locker) try(how kvclient.Locking) (kvclient.Result, error) {
	l.request.Locking = how
	return l.apply(l.request, kvclient.Level{})
}

// giveUp ends a wait that was interrupted with an error, or whose time is over.
func (l *locker) giveUp(err error) (kvclient.Result, error) {
	if err != nil {
		return kvclient.Result{}, err
	}
	return l.try(kvclient.LastTry)
}

// awaitTurn serves /turn, for a client that takes a lock with a transaction of its own. If that client only
// polled, the waiters in the store's queue would always be faster.
func (c *call) awaitTurn() error {
	key, waited := c.params.key("key"), c.params.duration("waited", 0, math.MaxInt64)
	if len(key) == 0 {
		c.params.invalid("turn needs the parameter key")
	}
	if err := c.open(need{write: true, keys: [][]byte{key}}); err != nil {
		return err
	}
	if c.client.Raw() {
		return kvclient.Errorf(kvclient.Unsupported, "raw keys have no locks")
	}
	c.client.AwaitLockTurn(c.r.Context(), key, waited)
	c.begin(http.StatusNoContent, "")
	return nil
}
