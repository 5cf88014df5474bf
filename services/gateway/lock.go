package gateway

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/wait"
)

// A put that waits for a lock tries again whenever the key's change feed shows a deletion. The waiters of one
// gateway form a line, and only the first one tries. Otherwise each release would cause as many transactions
// as there are waiters, and a caller that has just released the lock would overtake them all.

const (
	// maxWaiters limits the line of one key. Waiters also count as watchers.
	maxWaiters = 1000
	// maxLockValue limits what a waiter keeps in memory.
	maxLockValue = 8 << 10
	// retryEvery is how often the first waiter tries although its feed is silent. A feed can lag, and it
	// shows a deletion whose transaction has died after its commit only when a reader has finished that commit.
	retryEvery = 2 * time.Second
	// firstRetry is the time after which a waiter that has begun to follow the feed tries in any case, because
	// the key may have been deleted just before. An immediate attempt would nearly always find that the previous
	// waiter holds the lock, and would delay its release.
	firstRetry = 10 * time.Millisecond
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
	// turn is closed when the waiter may try. From then on, woken makes it try again.
	turn, woken chan struct{}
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
	w := lockWaiter{id, make(chan struct{}), make(chan struct{}, 1)}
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
				signal(w.woken)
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
	key     []byte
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
	l := locker{call: c, request: r, key: r.Ops[0].Key, over: time.After(timeout)}
	if timeout == 0 {
		return l.try(kvclient.LastTry)
	}
	w, err := c.client.locks.join(string(l.key), r.Ops[0].Lease)
	if err != nil {
		return res, err
	}
	defer func() { c.client.locks.leave(string(l.key), w, err == nil) }()
	first := kvclient.Yield
	if isClosed(w.turn) {
		first = kvclient.Try // a lock that is free needs no feed
	}
	if res, err = l.try(first); err != kvclient.ErrTaken {
		return res, err
	}
	if over, err := c.await(w.turn, l.over); over || err != nil {
		return l.giveUp(err)
	}
	if len(w.woken) > 0 { // its lease has ended, so it needs no feed
		if res, err = l.try(kvclient.Yield); err != kvclient.ErrTaken {
			return res, err
		}
	}
	for {
		f, err := c.joinFeed(l.key)
		if err != nil {
			return res, err
		}
		res, err = l.follow(f, w.woken)
		c.gateway.feeds.leave(f)
		if !overwhelmed(err) || err != f.failure() { // else a new feed and a new attempt replace the lost changes
			return res, err
		}
	}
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

// follow tries after each deletion of the key, for as long as a feed lasts.
func (l *locker) follow(f *feed, woken chan struct{}) (kvclient.Result, error) {
	defer f.subscribe(l.key, subscriber{woken: woken, onlyDeletions: true})()
	retry := time.AfterFunc(firstRetry, func() { signal(woken) })
	defer retry.Stop()
	for ; ; retry.Reset(retryEvery) {
		over, err := l.await(woken, l.over)
		if over || err != nil {
			return l.giveUp(err)
		}
		res, err := l.try(kvclient.Try)
		if err != kvclient.ErrTaken {
			return res, err
		}
		if err := f.failure(); err != nil {
			return res, err
		}
	}
}
