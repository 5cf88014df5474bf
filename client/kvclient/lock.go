package kvclient

import (
	"bytes"
	"context"
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// LockWaiter decides when a caller tries to take a lock. The waiters of all programs form one queue at the
// leader of the lock's key, and each release wakes the one that has waited longest. The queue never decides
// who holds the lock: a caller that ignores it is unfair, but safe.
//
// A LockWaiter is not safe for concurrent use.
type LockWaiter struct {
	keys    *keyclient.Client
	request atomicpb.QueueRequest
	// pauses are for a waiter that must poll, because the store's queues are full.
	pauses wait.Backoff
}

// The pauses between two attempts of a waiter that polls.
const firstLockPause, longestLockPause = 2 * time.Millisecond, 100 * time.Millisecond

// queueTimeout limits a request to the queue. It is longer than the store's timeout of half a second.
const queueTimeout = time.Second

// newTicket returns the present time as a position in the queue of a key. It is the scheduler's time, because
// a machine whose clock is behind would always be first. Random bits distinguish the tickets of one
// millisecond.
func (c *Client) newTicket() uint64 {
	newest, age := c.conn.Newest()
	now := timestamp.Physical(newest) + age.Milliseconds()
	return timestamp.Compose(now, rand.Int64N(1<<timestamp.LogicalBits))
}

// NewLockWaiter returns a waiter that arrives now. It sends no request.
func (c *Client) NewLockWaiter(key []byte) *LockWaiter {
	return &LockWaiter{
		keys:    c.keys,
		request: atomicpb.QueueRequest{Key: bytes.Clone(key), Ticket: c.newTicket()},
		pauses:  wait.Backoff{First: firstLockPause, Longest: longestLockPause},
	}
}

// Backdate lets a new waiter count as one that has arrived some time ago, such as in an earlier request.
func (w *LockWaiter) Backdate(waited time.Duration) {
	const longest = 365 * 24 * time.Hour // keeps the ticket above 0
	w.request.Ticket -= timestamp.Span(min(waited, longest))
}

// Next waits until the caller must make an attempt, and returns its kind. That is Try if the caller has the
// turn. Otherwise it is Yield, by which the caller learns that its lease has ended or holds the lock already.
// The first call does not wait for a release, and later calls wait for about half a second at most.
//
// Next fails only if ctx ends. The attempt reports all other errors, such as a missing grant.
func (w *LockWaiter) Next(ctx context.Context) (Locking, error) {
	first := w.request.Action == atomicpb.Ask
	limited, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	answer, err := w.keys.Queue(limited, w.request)
	w.request.Action = atomicpb.Wait
	switch {
	case err != nil && ctx.Err() != nil:
		return 0, err
	case answer == atomicpb.NotYet:
		return Yield, nil
	case answer == atomicpb.NotQueued && !first:
		pause := w.pauses.Next()
		wait.Sleep(ctx, pause/2+rand.N(pause/2))
	}
	return Try, nil
}

// Acquire calls attempt whenever Next allows it, until its result is not ErrTaken. It returns ErrTaken if ctx
// ends after an attempt has found the lock taken. The waiter keeps its position for another call.
func (w *LockWaiter) Acquire(ctx context.Context, attempt func(Locking) error) error {
	for taken := false; ; taken = true {
		how, err := w.Next(ctx)
		if err == nil {
			err = attempt(how)
		}
		if err == nil {
			return nil
		}
		if err == ErrTaken && ctx.Err() == nil {
			continue
		}
		w.keys.LeaveQueue(ctx, w.request) // or the next waiter may lose half a second
		code := errcode.Of(err)
		if taken && ctx.Err() != nil && (code == errcode.Unavailable || code == errcode.Conflict) {
			return ErrTaken
		}
		return err
	}
}

// PutLock makes one attempt to write an absent key with a lease.
func (c *Client) PutLock(ctx context.Context, key, value []byte, id lease.ID, how Locking) (Result, error) {
	put := Op{Kind: Put, Key: key, Value: value, Lease: id}
	return c.Apply(ctx, &Request{Checks: []Check{{Key: key, Condition: Absent}}, Ops: []Op{put}, Locking: how})
}

// IsLockLost reports whether a lock's key no longer has the version of its token.
func (c *Client) IsLockLost(ctx context.Context, key []byte, token uint64) (bool, error) {
	row, err := c.keys.GetPresent(ctx, key)
	return err == nil && row.Version != token, err
}

// checkLockEvery is the pause between two reads of a held lock's key.
const checkLockEvery = 250 * time.Millisecond

// AwaitLockLoss reports whether a lock is lost before ctx ends. The renewals of its lease cannot show that,
// because they succeed also after somebody has deleted the key.
func (c *Client) AwaitLockLoss(ctx context.Context, key []byte, token uint64) (lost bool) {
	for !lost && wait.Sleep(ctx, checkLockEvery) {
		lost, _ = c.IsLockLost(ctx, key, token) // during an outage, the lease's renewals detect the loss
	}
	return lost
}

// AwaitLockTurn is one wait in the queue of a lock, for a caller that keeps no LockWaiter because it is
// another program. waited is how long that caller has wanted the lock. The caller's attempt reports errors.
func (c *Client) AwaitLockTurn(ctx context.Context, key []byte, waited time.Duration) {
	w := c.NewLockWaiter(key)
	w.Backdate(waited)
	w.request.Action = atomicpb.Wait
	limited, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	if _, err := c.keys.Queue(limited, w.request); err != nil {
		c.keys.LeaveQueue(ctx, w.request)
	}
}
