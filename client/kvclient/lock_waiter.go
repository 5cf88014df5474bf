package kvclient

import (
	"bytes"
	"context"
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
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
	// pauses are for a waiter that must poll, because the store is of an earlier release or its queues are full.
	pauses wait.Backoff
}

// The pauses between two attempts of a waiter that polls.
const firstLockPause, longestLockPause = 2 * time.Millisecond, 100 * time.Millisecond

// queueTimeout limits a request to the queue. It is longer than the store's timeout of half a second.
const queueTimeout = time.Second

// NewTicket returns the present time as a position in the queue of a key. It is the scheduler's time, because
// a machine whose clock is behind would always be first. Random bits distinguish the tickets of one
// millisecond.
func (c *Client) NewTicket() uint64 {
	newest, age := c.conn.Newest()
	now := timestamp.Physical(newest) + age.Milliseconds()
	return timestamp.Compose(now, rand.Int64N(1<<timestamp.LogicalBits))
}

// NewLockWaiter returns a waiter that arrives now. It sends no request.
func (c *Client) NewLockWaiter(key []byte) *LockWaiter {
	return &LockWaiter{
		keys:    c.keys,
		request: atomicpb.QueueRequest{Key: bytes.Clone(key), Ticket: c.NewTicket()},
		pauses:  wait.Backoff{First: firstLockPause, Longest: longestLockPause},
	}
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
		return 0, Classify(err)
	case answer == atomicpb.NotYet:
		return Yield, nil
	case answer == atomicpb.NotQueued && !first:
		pause := w.pauses.Next()
		wait.Sleep(ctx, pause/2+rand.N(pause/2))
	}
	return Try, nil
}

// Leave must be called if the caller ends without the lock. Otherwise the next waiter may lose half a second.
// It does not wait for the store.
func (w *LockWaiter) Leave(ctx context.Context) {
	if w.request.Action != atomicpb.Ask {
		w.keys.LeaveQueue(ctx, w.request)
	}
}

// AwaitLockTurn is one wait in the queue of a lock, for a caller that keeps no LockWaiter because it is
// another program. waited is how long that caller has wanted the lock. The caller's attempt reports errors.
func (c *Client) AwaitLockTurn(ctx context.Context, key []byte, waited time.Duration) {
	ticket := c.NewTicket() - timestamp.Span(min(waited, longestLockWait))
	request := atomicpb.QueueRequest{Key: bytes.Clone(key), Ticket: ticket, Action: atomicpb.Wait}
	limited, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	if _, err := c.keys.Queue(limited, request); err != nil {
		c.keys.LeaveQueue(ctx, request)
	}
}

// longestLockWait keeps the tickets of AwaitLockTurn above 0.
const longestLockWait = 365 * 24 * time.Hour
