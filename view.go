package shoal

import (
	"cmp"
	"context"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/tracing"
)

// A ViewOption selects the snapshot that [DB.View] reads.
type ViewOption func(*viewOptions)

type viewOptions struct {
	kvclient.Level
	at, hold bool
}

// At reads the keys as they were at a timestamp of [Tx.Timestamp] or [Batch]. After gc has passed it, by
// default after ten minutes, the error is [ErrTooOld].
func At(ts Timestamp) ViewOption { return func(o *viewOptions) { o.At, o.at = uint64(ts), true } }

// Stale lets any replica answer, even while a majority of the stores is down. The snapshot is consistent, and
// usually a second or two old. If it would be older than maxAge, View reads the present instead. A maxAge of
// 0 accepts any age.
func Stale(maxAge time.Duration) ViewOption {
	return func(o *viewOptions) { o.Stale, o.MaxStale = true, maxAge }
}

// Hold keeps the snapshot readable for as long as the View runs, such as for a dump. Meanwhile the whole
// cluster deletes no version that the snapshot needs, nor any later one. So it needs the right admin if
// grants are enforced. The hold also ends with the View's context. If the program dies or reaches no
// scheduler, gc continues after five minutes.
func Hold() ViewOption { return func(o *viewOptions) { o.hold = true } }

// View runs fn once, in a transaction that only reads. It reads one snapshot, which has all commits that were
// acknowledged before the call, unless an option selects another one. It has no conflicts, and no limit on
// how much it reads. View returns fn's error, or else the error of a read that has failed.
func (db *DB) View(ctx context.Context, fn func(tx *Tx) error, options ...ViewOption) (err error) {
	ctx, span := tracing.Start(ctx, "shoal.view")
	defer endSpan(span, &err)
	snapshot, hold, err := db.snapshot(ctx, options)
	if err != nil {
		return db.public(ctx, err)
	}
	if hold {
		held, end := context.WithCancel(ctx)
		defer end()
		if err := db.hold(held, db.kv, snapshot.TS); err != nil {
			return db.public(ctx, err)
		}
	}
	tx := &Tx{db: db, ctx: ctx, txn: db.kv.Keys().View(snapshot), attempt: 1}
	if err := tx.run(fn); err != nil {
		return err
	}
	_, err = tx.commit()
	return db.public(ctx, err)
}

// Now returns a timestamp that is at least that of each commit which was acknowledged before the call.
func (db *DB) Now(ctx context.Context) (Timestamp, error) {
	if err := db.checkUsable(ctx); err != nil {
		return 0, err
	}
	ts, err := db.kv.Keys().Timestamp(ctx)
	return Timestamp(ts), db.public(ctx, err)
}

// snapshot returns the zero value for the present.
func (db *DB) snapshot(ctx context.Context, options []ViewOption) (_ keyclient.Snapshot, hold bool, _ error) {
	if len(options) == 0 {
		return keyclient.Snapshot{}, false, nil
	}
	if db.life.Err() != nil { // the error of a closed connection would blame the cluster
		return keyclient.Snapshot{}, false, errClosed
	}
	var o viewOptions
	for _, apply := range options {
		apply(&o)
	}
	if o.at && o.At == 0 {
		return keyclient.Snapshot{}, false, errorf(ErrInvalid, "the timestamp of At is 0")
	}
	s, err := db.kv.Snapshot(ctx, o.Level)
	return keyclient.Snapshot{TS: s.TS, Stale: s.Stale}, o.hold, err
}

// Get returns the present value of a key, or [ErrNotFound]. It is as consistent as a [DB.View], and usually
// needs one round trip instead of two.
func (db *DB) Get(ctx context.Context, key []byte) (_ []byte, err error) {
	ctx, span := tracing.Start(ctx, "shoal.get")
	defer endSpan(span, &err)
	if err := cmp.Or(checkKey(key), db.checkUsable(ctx)); err != nil {
		return nil, err
	}
	row, err := db.kv.Keys().GetPresent(ctx, key)
	if err == nil && row.Value == nil {
		return nil, ErrNotFound
	}
	return row.Value, db.public(ctx, err)
}
