package gateway

import (
	"context"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/internal/waitline"
)

// The puts that wait for a lock at one gateway form a line. Only the first one waits in the queue of the
// key's store (kvclient.LockWaiter), with the time of its arrival here. So a thousand waiters cost the
// cluster no more than one.

const (
	// maxWaiters limits the line of one key. Waiters also count as watchers.
	maxWaiters = 1000
	// maxLockValue limits the value of a lock, which each waiter keeps in memory.
	maxLockValue = 8 << 10
	// checkLeasesEvery is the pause between two reads of the waiters' leases, or checkLeasesShare times the
	// duration of the last read if that is longer. checkLeasesTimeout limits a read, and the pause.
	checkLeasesEvery, checkLeasesShare, checkLeasesTimeout = 250 * time.Millisecond, 10, 5 * time.Second
)

// lockLines has a line for each key, and finds the waiters by their leases.
type lockLines struct {
	byKey   waitline.Lines[string]
	mu      sync.Mutex
	byLease map[lease.ID][]*place
}

type place = waitline.Place[string]

// join adds a waiter to the line of a key. The time that its earlier requests have waited moves it forward.
func (l *lockLines) join(key string, id lease.ID, waited time.Duration) (*place, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byKey.Len(key) >= maxWaiters {
		return nil, busy("%d waiters for one lock", maxWaiters)
	}
	if l.byLease == nil {
		l.byLease = make(map[lease.ID][]*place)
	}
	p := l.byKey.JoinAt(key, 1, time.Now().Add(-waited))
	l.byLease[id] = append(l.byLease[id], p)
	return p, nil
}

// leave removes a waiter, and admits the next waiter. If the leaving waiter holds the lock, all waiters for
// that lock with the same lease are admitted too: a client that has repeated its request must not wait for a
// lock that it holds.
func (l *lockLines) leave(p *place, id lease.ID, holds bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p.Leave()
	l.byLease[id] = slices.DeleteFunc(l.byLease[id], func(other *place) bool { return other == p })
	if len(l.byLease[id]) == 0 {
		delete(l.byLease, id)
	}
	for _, other := range l.byLease[id] {
		if holds && other.Name == p.Name {
			other.Admit()
		}
	}
}

// leases returns the leases of all waiters.
func (l *lockLines) leases() []lease.ID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.byLease))
}

// wake admits the waiters with these leases at once, so that they try to take their locks.
func (l *lockLines) wake(ids []lease.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		for _, p := range l.byLease[id] {
			p.Admit()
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

// lock applies a put as soon as its key is absent.
func (c *call) lock(r *kvclient.Request, timeout time.Duration) (res kvclient.Result, err error) {
	switch put := r.Ops[0]; {
	case !takesLock(r):
		return res, errcode.Errorf(errcode.Invalid, "a put with wait takes a lock, and needs a lease and If-None-Match: *")
	case len(put.Value) > maxLockValue:
		return res, errcode.Errorf(errcode.TooLarge, "the value of a lock has at most %d KiB", maxLockValue>>10)
	}
	attempt := func(how kvclient.Locking) (err error) {
		r.Locking = how
		res, err = c.apply(r, kvclient.Level{})
		return err
	}
	if timeout == 0 {
		err = attempt(kvclient.LastTry)
		return res, err
	}
	if err := r.Validate(c.client.Raw()); err != nil {
		return res, err
	}
	p, err := c.client.locks.join(string(r.Ops[0].Key), r.Ops[0].Lease, c.waited())
	if err != nil {
		return res, err
	}
	defer func() { c.client.locks.leave(p, r.Ops[0].Lease, err == nil) }()
	err = c.awaitLock(p, timeout, attempt)
	return res, err
}

// waited returns how long the caller's earlier requests have waited for the lock. It only affects fairness,
// so a malformed header counts as 0.
func (c *call) waited() time.Duration {
	millis, _ := strconv.ParseUint(c.r.Header.Get("Shoal-Waited-Ms"), 10, 32)
	return time.Duration(millis) * time.Millisecond
}

// awaitLock waits in the gateway's line, and then in the store's queue.
func (c *call) awaitLock(p *place, timeout time.Duration, attempt func(kvclient.Locking) error) error {
	waiter := c.client.NewLockWaiter([]byte(p.Name))
	waiter.Backdate(c.waited())
	waiting, cancel := context.WithTimeout(c.r.Context(), timeout)
	defer cancel()
	defer context.AfterFunc(c.gateway.draining, cancel)()
	last := kvclient.ErrTaken
	try := func(how kvclient.Locking) error {
		last = c.interrupted()
		if last == nil {
			last = attempt(how)
		}
		return last
	}
	if p.Ready() != nil {
		over := time.After(timeout)
		if err := try(kvclient.Yield); err != kvclient.ErrTaken {
			return err
		}
		if _, err := c.await(p.Ready(), over); err != nil {
			return err
		}
	}
	if waiting.Err() == nil {
		_ = waiter.Acquire(waiting, try) // try records each result, and the end of the wait is no error
	}
	if last != kvclient.ErrTaken {
		return last
	}
	return try(kvclient.LastTry)
}

// awaitTurn serves /turn, for a client that takes a lock with a transaction of its own. If that client only
// polled, the waiters in the store's queue would always be faster.
func (c *call) awaitTurn() error {
	key, waited := c.params.key("key"), c.params.duration("waited", 0, math.MaxInt64)
	if len(key) == 0 {
		c.params.invalid("turn needs the parameter key")
	}
	c.params.fail(kvclient.CheckKey(key))
	if err := c.open(need{write: true, keys: [][]byte{key}}); err != nil {
		return err
	}
	if c.client.Raw() {
		return errcode.Errorf(errcode.Unsupported, "raw keys have no locks")
	}
	c.client.AwaitLockTurn(c.r.Context(), key, waited)
	c.begin(http.StatusNoContent, "")
	return nil
}
