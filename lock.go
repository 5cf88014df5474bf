package shoal

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/keyclient"
	"github.com/shoal-kv/shoal/internal/wait"
)

// Lock is a key that a lease holds. It is the same lock that `shoal ctl lock` and the HTTP gateway take.
//
// A lock alone protects no data: its holder can be paused for longer than the lease's TTL, and then continue
// beside the next holder. So call [Tx.Fence] in each transaction, and give [Lock.Token] to other systems.
type Lock struct {
	lease *Lease
	key   []byte
	token uint64
	// release lets the next goroutine of this DB ask for the lock.
	release func()
}

// The pauses between two reads of a lock that another program holds.
const firstLockPause, longestLockPause = 2 * time.Millisecond, 100 * time.Millisecond

// Lock waits until a key is absent, and then writes it with the lease. It fails when ctx or the lease ends.
// The goroutines of one DB get a lock in the order of their calls, also those with the same lease. A lock
// that another program has released is noticed within 100 ms, and programs get it in no particular order.
//
// After [ErrUndetermined] the lease may hold the key. Call Lock again, which then succeeds, or revoke the
// lease.
func (l *Lease) Lock(ctx context.Context, key []byte) (*Lock, error) { return l.lock(ctx, key, true) }

// TryLock is [Lease.Lock], but returns [ErrLocked] instead of waiting.
func (l *Lease) TryLock(ctx context.Context, key []byte) (*Lock, error) {
	return l.lock(ctx, key, false)
}

func (l *Lease) lock(ctx context.Context, key []byte, waits bool) (*Lock, error) {
	if err := cmp.Or(checkKey(key), l.Err()); err != nil {
		return nil, err
	}
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.life, cancel)()
	lock := &Lock{lease: l, key: bytes.Clone(key)}
	held, err := lock.acquire(both, waits)
	switch {
	case err == nil:
		release := sync.OnceFunc(held.release)
		stop := context.AfterFunc(l.life, release)
		lock.release = func() {
			stop()
			release()
		}
		return lock, nil
	case l.Err() != nil:
		err = l.Err()
	case err == kvclient.ErrTaken:
		err = &Error{text: "another holder has the lock", causes: []error{ErrLocked}}
		if ctx.Err() != nil {
			err = &Error{text: "another holder has had the lock until the time was over", causes: []error{ErrLocked, ctx.Err()}}
		}
	}
	held.release()
	return nil, public(ctx, err)
}

// acquire takes the lock's turn within the DB, and then its key.
func (k *Lock) acquire(ctx context.Context, waits bool) (held turn, err error) {
	db := k.lease.db
	if waits {
		held = db.locks.take(ctx, k.key)
	} else {
		held = db.locks.takeWithin(ctx, k.key, 0)
	}
	if !held.isHeld() {
		return held, kvclient.ErrTaken
	}
	pauses, taken := wait.Backoff{First: firstLockPause, Longest: longestLockPause}, false
	for {
		res, err := k.write(ctx)
		switch {
		case err == nil:
			k.token = kvclient.TimestampOf(res.Rows[0].Version)
			return held, nil
		case taken && ctx.Err() != nil && kvclient.CodeOf(err) == kvclient.Unavailable:
			return held, kvclient.ErrTaken
		case err != kvclient.ErrTaken || !waits:
			return held, err
		}
		taken = true
		if pause := pauses.Next(); !wait.Sleep(ctx, pause/2+rand.N(pause/2)) {
			return held, err
		}
	}
}

// write makes one attempt to write the lock's key.
//
// The lease may hold the key already, after a Lock or an Unlock that has failed. The key is then written
// again, so that it has a new token. With the former token, a delayed or repeated Unlock of the former holder
// would delete it.
func (k *Lock) write(ctx context.Context) (kvclient.Result, error) {
	kv := k.lease.db.kv
	put := kvclient.Op{Kind: kvclient.Put, Key: k.key, Value: []byte(k.lease.ID()), Lease: k.lease.id}
	for {
		absent := kvclient.Check{Key: k.key, Condition: kvclient.Absent}
		res, err := kv.Apply(ctx, &kvclient.Request{
			Checks: []kvclient.Check{absent}, Ops: []kvclient.Op{put}, Locking: kvclient.Try,
		})
		if err != nil || !res.Held {
			return res, err
		}
		again, unchanged := put, kvclient.Check{Key: k.key, Condition: kvclient.HasVersion, Version: res.Rows[0].Version}
		again.Value = res.Rows[0].Value
		res, err = kv.Apply(ctx, &kvclient.Request{Checks: []kvclient.Check{unchanged}, Ops: []kvclient.Op{again}})
		if kvclient.CodeOf(err) != kvclient.CheckFailed {
			return res, err
		}
	}
}

// Token returns the lock's fencing token, which is greater for each later holder of the key. A system outside
// Shoal rejects a former holder if it remembers the greatest token that it has seen, and refuses smaller
// ones.
func (k *Lock) Token() uint64 { return k.token }

// Unlock releases the lock. It returns [ErrLockLost] if the lock was no longer held, and never deletes the
// key of a later holder. After any other error the lease may still hold the key: call Unlock again, or revoke
// it.
func (k *Lock) Unlock(ctx context.Context) error {
	defer k.release()
	return k.lease.db.Update(ctx, func(tx *Tx) error {
		if err := tx.checkToken(k); err != nil {
			return err
		}
		return tx.Delete(k.key)
	})
}

// Fence lets the transaction commit only if a lock is still held at the commit. Otherwise it returns
// [ErrLockLost], and the transaction writes nothing.
func (tx *Tx) Fence(lock *Lock) error {
	if err := tx.checkToken(lock); err != nil {
		return err
	}
	// The cluster deletes the keys of a lease a moment after its end.
	ts, _ := tx.txn.Timestamp(tx.ctx) // checkToken has got it
	err := tx.db.kv.CheckLease(tx.ctx, ts, lock.lease.id)
	if kvclient.CodeOf(err) == kvclient.NotFound {
		err = lock.lost()
	}
	return tx.fail(err)
}

func (tx *Tx) checkToken(lock *Lock) error {
	rows := []keyclient.Row{{Key: lock.key}}
	if err := tx.fill(rows); err != nil || rows[0].Version == lock.token {
		return err
	}
	return tx.fail(lock.lost())
}

func (k *Lock) lost() error {
	return errorf(ErrLockLost, "lock %.100q is no longer held: it was released or deleted, or its lease has ended", k.key)
}
