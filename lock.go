package shoal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/waitline"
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
	// life ends when the lock is released or lost. watching starts the reads of its key.
	life     context.Context
	end      context.CancelFunc
	watching sync.Once
	// mayBeDeleted is set while an Unlock has an unknown outcome.
	mayBeDeleted atomic.Bool
}

// Lock waits until a key is absent, and then writes it with the lease. It fails when ctx or the lease ends.
// The goroutines of one DB get a lock in the order of their calls, also those with the same lease. Among
// programs, a release usually wakes the one that has waited longest. [Lease.TryLock] may overtake it.
//
// After [ErrUndetermined] the lease may hold the key. Call Lock again, which then succeeds, or revoke the
// lease.
func (l *Lease) Lock(ctx context.Context, key []byte) (*Lock, error) { return l.lock(ctx, key, true) }

// TryLock is [Lease.Lock], but returns [ErrLocked] instead of waiting.
func (l *Lease) TryLock(ctx context.Context, key []byte) (*Lock, error) {
	return l.lock(ctx, key, false)
}

func (l *Lease) lock(ctx context.Context, key []byte, waits bool) (*Lock, error) {
	if err := cmp.Or(checkKey(key), l.Err(), checkContext(ctx)); err != nil {
		return nil, err
	}
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.life, cancel)()
	lock, held := &Lock{lease: l, key: bytes.Clone(key)}, &lockTurns{}
	if err := lock.acquire(both, held, waits); err != nil {
		if errcode.Of(err) == errcode.Undetermined {
			l.doubtful.Store(string(key), lock)
		}
		held.release()
		return nil, l.lockError(ctx, err)
	}
	lock.life, lock.end = context.WithCancel(l.life)
	release := sync.OnceFunc(held.release)
	stop := context.AfterFunc(l.life, release)
	lock.release = func() {
		stop()
		release()
	}
	return lock, nil
}

func (l *Lease) lockError(ctx context.Context, err error) error {
	switch {
	case l.Err() != nil:
		return l.Err()
	case err != kvclient.ErrTaken:
		return l.db.public(ctx, err)
	case ctx.Err() != nil:
		text := fmt.Sprintf("another holder has had the lock until the context ended (%v)", ctx.Err())
		return &Error{text: text, causes: []error{ErrLocked, ctx.Err()}}
	}
	return errorf(ErrLocked, "another holder has the lock")
}

// lockTurns are the two turns that the holder of a lock has. ofDB orders the goroutines of the DB. ofLease
// excludes the other goroutines with the same lease, even one that has bypassed the DB's line (regain),
// because the cluster cannot distinguish goroutines that share a lease.
type lockTurns struct{ ofDB, ofLease *waitline.Place[string] }

func (t *lockTurns) release() {
	t.ofLease.Leave()
	t.ofDB.Leave()
	*t = lockTurns{}
}

// acquire takes the lock's turns, and then its key.
func (k *Lock) acquire(ctx context.Context, held *lockTurns, waits bool) error {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	if !waits {
		stop()
	}
	if k.isDoubtful() {
		held.ofLease = k.lease.locks.Take(waiting, string(k.key))
		if held.ofLease == nil {
			return kvclient.ErrTaken
		}
		if err := k.regain(ctx); err != kvclient.ErrTaken {
			return err
		}
		held.release()
	}
	db := k.lease.db
	held.ofDB = db.locks.Take(waiting, string(k.key))
	if held.ofDB != nil {
		held.ofLease = k.lease.locks.Take(waiting, string(k.key))
	}
	switch {
	case held.ofLease == nil:
		return kvclient.ErrTaken
	case !waits:
		return k.write(ctx, kvclient.Try)
	}
	return db.kv.NewLockWaiter(k.key).Acquire(ctx, func(how kvclient.Locking) error { return k.write(ctx, how) })
}

// regain tries to lock a key that the lease may hold after a failed call, without the DB's turn. A goroutine
// with another lease may have that turn and wait for the key, so that the two would wait for each other
// forever. regain returns kvclient.ErrTaken if the caller must wait in line.
func (k *Lock) regain(ctx context.Context) error {
	if !k.isDoubtful() { // another goroutine has had the lease's turn meanwhile
		return kvclient.ErrTaken
	}
	err := k.write(ctx, kvclient.Try)
	if err == kvclient.ErrTaken {
		k.lease.doubtful.Delete(string(k.key))
	}
	return err
}

func (k *Lock) isDoubtful() bool {
	_, doubtful := k.lease.doubtful.Load(string(k.key))
	return doubtful
}

// write makes one attempt to write the lock's key, and sets the token.
//
// The lease may hold the key already, after a Lock or an Unlock that has failed. The key is then written
// again, so that it has a new token. With the former token, a delayed or repeated Unlock of the former holder
// would delete it.
func (k *Lock) write(ctx context.Context, how kvclient.Locking) error {
	for kv := k.lease.db.kv; ; {
		res, err := kv.PutLock(ctx, k.key, []byte(k.lease.ID()), k.lease.id, how)
		if err == nil && res.Held {
			own := res.Rows[0]
			unchanged := kvclient.Check{Key: k.key, Condition: kvclient.HasVersion, Version: own.Version}
			put := kvclient.Op{Kind: kvclient.Put, Key: k.key, Value: own.Value, Lease: k.lease.id}
			res, err = kv.Apply(ctx, &kvclient.Request{Checks: []kvclient.Check{unchanged}, Ops: []kvclient.Op{put}})
			if errcode.Of(err) == errcode.CheckFailed {
				continue
			}
		}
		if err == nil {
			k.token = kvclient.TimestampOf(res.Rows[0].Version)
			k.lease.doubtful.Delete(string(k.key))
		}
		return err
	}
}

// Token returns the lock's fencing token, which is greater for each later holder of the key. A system outside
// Shoal rejects a former holder if it remembers the greatest token that it has seen, and refuses smaller
// ones.
func (k *Lock) Token() uint64 { return k.token }

// Done is closed when the holder must stop its work: at [Lease.Done], at Unlock, or when somebody has deleted
// or overwritten the lock's key. To notice that, the lock reads its key four times a second, from the first
// call of Done or Err on.
func (k *Lock) Done() <-chan struct{} {
	k.watching.Do(func() {
		db := k.lease.db
		_ = db.inBackground(func() { // Close has ended the lock's life
			if db.kv.AwaitLockLoss(k.life, k.key, k.token) {
				k.end()
				k.release()
			}
		})
	})
	return k.life.Done()
}

// Err returns nil until Done is closed, and then [ErrLockLost].
func (k *Lock) Err() error {
	select {
	case <-k.Done():
		return k.lost()
	default:
		return nil
	}
}

// Unlock releases the lock. It returns [ErrLockLost] if the lock was no longer held, and never deletes the
// key of a later holder. After any other error the lease may still hold the key: call Unlock again, or revoke
// it. After [ErrUndetermined], a repetition succeeds once the lock is gone, because the first call may have
// released it. Until then it returns ErrUndetermined too.
func (k *Lock) Unlock(ctx context.Context) error {
	k.end()
	defer k.release()
	err := k.delete(ctx)
	switch {
	case !k.mayBeDeleted.Load() || err == nil || errors.Is(err, ErrUndetermined):
	case errors.Is(err, ErrLockLost):
		err = nil
	default:
		text := fmt.Sprintf("an earlier Unlock may be applied now or later, and this one has failed (%v)", err)
		err = withContext(ctx, &Error{text: text, causes: []error{ErrUndetermined}})
	}
	k.mayBeDeleted.Store(errors.Is(err, ErrUndetermined))
	if err == nil || errors.Is(err, ErrLockLost) { // an entry of another call stays in doubtful
		k.lease.doubtful.CompareAndDelete(string(k.key), k)
	} else {
		k.lease.doubtful.LoadOrStore(string(k.key), k)
	}
	return err
}

func (k *Lock) delete(ctx context.Context) error {
	if err := k.deleteUnread(ctx); err == nil || errcode.Of(err) == errcode.Undetermined || ctx.Err() != nil {
		return k.lease.db.public(ctx, err)
	}
	return k.lease.db.Update(ctx, func(tx *Tx) error {
		if err := tx.checkToken(k); err != nil {
			return err
		}
		return tx.Delete(k.key)
	})
}

// deleteUnread deletes the lock's key unless it has changed since the token, which saves the round trip of a
// read. It also fails if gc has passed the token.
func (k *Lock) deleteUnread(ctx context.Context) error {
	txn := k.lease.db.kv.Keys().BeginWith(keyclient.Terms{ReadAt: k.token})
	txn.Replace(k.key, nil)
	return k.lease.db.commit(ctx, func() error {
		_, err := txn.Commit(ctx, false)
		return err
	})
}

// Fence lets the transaction commit only if a lock is still held at the commit. Otherwise it returns
// [ErrLockLost], and the transaction writes nothing.
func (tx *Tx) Fence(lock *Lock) error {
	if err := tx.checkToken(lock); err != nil {
		return err
	}
	tx.txn.Depend(lock.key) // also in a Snapshot
	// The cluster deletes the keys of a lease a moment after its end.
	ts, _ := tx.txn.Timestamp(tx.ctx) // checkToken has got it
	err := tx.db.kv.CheckLease(tx.ctx, ts, lock.lease.id)
	if errcode.Of(err) == errcode.NotFound {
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
	return errorf(ErrLockLost, "lock %s is no longer held: it was released or deleted, or its lease has ended",
		form.Shorten(form.Quote(k.key)))
}
