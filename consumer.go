package shoal

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/watch"
)

// Named makes a watch a consumer: the cluster keeps the position that it has acknowledged with [Tx.Ack] or
// [DB.Ack], and the changes after it. The next watch with this name continues there, and ignores its own
// timestamp. It also fences the former watch, which gets [ErrFenced].
//
// The first batch has no changes, and names the position. All later batches have changes, about 1 MiB at
// most, unless one commit is larger. A name has 1 to 64 letters, digits, - and _, and belongs to the
// keyspace. A consumer needs the right write there.
func Named(name string) WatchOption {
	return func(o *watchOptions) { o.name, o.named = name, true }
}

// HoldFor sets how far a [Named] watch may fall behind before gc deletes its changes, from ten minutes to
// seven days. The default is 24 hours.
func HoldFor(d time.Duration) WatchOption { return func(o *watchOptions) { o.hold = d } }

// Ack acknowledges a batch of a [Named] watch, and all batches before it, if the transaction commits. So the
// transaction's writes happen exactly once for the batch. It returns [ErrFenced] if another watch has the
// name, and [ErrAcknowledged] if the batch has been acknowledged before.
func (tx *Tx) Ack(b Batch) error {
	switch {
	case tx.turn == nil:
		return tx.fail(errReadOnly)
	case b.cursor.Name == "":
		return tx.fail(errorf(ErrInvalid, "only a batch of a watch with the option Named can be acknowledged"))
	}
	tx.OnCommit(func(Timestamp) { tx.db.kv.Acked(tx.ctx, b.cursor) })
	return tx.db.public(tx.ctx, tx.db.kv.Ack(tx.ctx, tx.txn, b.cursor))
}

// Ack is [Tx.Ack] in a transaction of its own. Call it after the batch's effects outside of Shoal, which then
// happen at least once.
func (db *DB) Ack(ctx context.Context, b Batch) error {
	return db.Update(ctx, func(tx *Tx) error { return tx.Ack(b) })
}

// DeleteConsumer deletes the position of a [Named] watch, and lets gc delete its changes. A watch that has
// the name gets [ErrFenced]. It succeeds also if there is no such consumer.
func (db *DB) DeleteConsumer(ctx context.Context, name string) error {
	return db.public(ctx, db.commit(ctx, func() error {
		_, err := db.kv.DeleteConsumer(ctx, name)
		return err
	}))
}

// consume is DB.watch for a watch with a name.
func (db *DB) consume(ctx context.Context, r keyrange.Range, after Timestamp, o watchOptions, yield func(Batch) bool,
) error {
	var at kvclient.Cursor
	q := kvclient.Consumer{Name: o.name, Session: rand.Uint64(), After: uint64(after), Hold: o.hold}
	err := db.outlast(ctx, func(ctx context.Context) (err error) {
		at, err = db.kv.TakeConsumer(ctx, q)
		return err
	})
	if err != nil || !yield(Batch{Timestamp: Timestamp(at.Timestamp), cursor: at}) {
		return err
	}
	for {
		from := at.Timestamp
		var failure error
		err := db.watch(ctx, r, Timestamp(from), o, func(b Batch) (more bool) {
			more, failure = db.deliver(ctx, &at, b, yield)
			return more
		})
		if err == nil {
			return failure
		}
		// After a LimitError the watcher has returned the oldest changes that it had room for.
		if !errors.As(err, new(*watch.LimitError)) || at.Timestamp == from {
			return err
		}
	}
}

// deliver yields the changes of a batch in parts that fit into a transaction, and advances the cursor.
func (db *DB) deliver(ctx context.Context, at *kvclient.Cursor, rest Batch, yield func(Batch) bool) (bool, error) {
	for {
		n, _ := watchprogress.BatchEnd(rest.Changes, (*Change).describe)
		b := Batch{Changes: rest.Changes[:n:n], Timestamp: rest.Timestamp}
		var first, last Timestamp
		if rest.Changes = rest.Changes[n:]; n > 0 {
			first, last = b.Changes[0].Timestamp, b.Changes[n-1].Timestamp
		}
		if len(rest.Changes) > 0 {
			b.Timestamp = last
		}
		err := db.outlast(ctx, func(ctx context.Context) (err error) {
			b.cursor, err = db.kv.Advance(ctx, *at, uint64(first), uint64(last), uint64(b.Timestamp))
			return err
		})
		if *at = b.cursor; err != nil || n > 0 && !yield(b) {
			return false, err
		}
		if len(rest.Changes) == 0 {
			return true, nil
		}
	}
}

func (c *Change) describe() watchprogress.Item {
	const overhead = 128
	return watchprogress.Item{CommitTS: uint64(c.Timestamp), Size: len(c.Key) + len(c.Value) + len(c.Old) + overhead}
}

// stepTimeout limits each attempt of outlast, so that a process that hangs does not stop a consumer.
const stepTimeout = 10 * time.Second

// outlast repeats a step of a consumer until the cluster serves it, because a watch continues through
// failures.
func (db *DB) outlast(ctx context.Context, step func(context.Context) error) error {
	for pauses := (wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}); ; {
		limited, cancel := context.WithTimeout(ctx, stepTimeout)
		err := db.commit(limited, func() error { return step(limited) })
		cancel()
		switch errcode.OfAny(err) {
		case errcode.Unavailable, errcode.Undetermined, errcode.Conflict, errcode.Throttled:
			if err == nil || errors.Is(db.public(ctx, err), ErrDenied) || !pauses.Sleep(ctx) {
				return err
			}
		default:
			return err
		}
	}
}
