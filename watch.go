package shoal

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/watch"
)

// Change is the change of a key by a committed transaction.
type Change struct {
	// Value is nil if the key was deleted.
	Key, Value []byte
	// Old is the value before the change, with the option [OldValues]. It is nil if the key was absent.
	Old []byte
	// Timestamp is that of the commit. Concurrent transactions may have the same one.
	Timestamp Timestamp
}

// Batch has the changes of whole transactions, in the order of their commits.
type Batch struct {
	Changes []Change
	// Timestamp is the moment up to which all changes have been returned. A watch that begins after it, for
	// example after a restart of the program, misses no change and repeats none.
	Timestamp Timestamp

	cursor kvclient.Cursor
}

// A WatchOption changes what [DB.Watch] returns.
type WatchOption func(*watchOptions)

type watchOptions struct {
	old, named bool
	name       string
	hold       time.Duration
}

// OldValues sets [Change.Old].
func OldValues() WatchOption { return func(o *watchOptions) { o.old = true } }

// Watch returns the changes of a range after a timestamp, each once. To keep a copy, read the range in a
// View, and watch from its [Tx.Timestamp]. With 0, the watch begins at the present, which its first batch
// names. A timestamp in the future is [ErrInvalid].
//
// While nothing changes, a batch without changes arrives about once a second. The watch continues through the
// failures of stores and schedulers. It ends only with an error, which is its last item: that of ctx,
// [ErrTooOld] or [ErrGap] if the program must read the range again, [ErrDenied] if it has no grant or all
// schedulers refuse its certificate, or [ErrTooLarge] if it is more than 256 MiB behind.
//
// With [Named], the cluster keeps the watch's position, and the watch may be any number of bytes behind.
func (db *DB) Watch(ctx context.Context, r Range, after Timestamp, options ...WatchOption) iter.Seq2[Batch, error] {
	var o watchOptions
	for _, apply := range options {
		apply(&o)
	}
	run := db.watch
	if o.named {
		run = db.consume
	}
	return func(yield func(Batch, error) bool) {
		both, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(db.life, cancel)()
		err := run(both, keyrange.Range(r), after, o, func(b Batch) bool { return yield(b, nil) })
		switch {
		case err == nil:
		case db.life.Err() != nil:
			yield(Batch{}, errClosed)
		default:
			yield(Batch{}, db.watchError(ctx, err))
		}
	}
}

// watch returns nil only after yield has returned false.
func (db *DB) watch(ctx context.Context, r keyrange.Range, after Timestamp, o watchOptions, yield func(Batch) bool,
) error {
	if o.hold != 0 && !o.named {
		return errorf(ErrInvalid, "HoldFor needs the option Named")
	}
	present, err := db.kv.Keys().Timestamp(ctx)
	if err != nil {
		return err
	}
	if uint64(after) > present { // the watch would look healthy, and skip all changes until then
		return errorf(ErrInvalid, "timestamp %d is in the future: the cluster is at %d", after, present)
	}
	w, err := watch.Open(ctx, db.cluster.Addresses(), watch.Options{
		Prefix: r.CommonPrefix(), Keyspace: db.options.Keyspace, Txn: true, From: uint64(after), Sorted: true,
		Old: o.old, Held: o.named, Memory: db.watchMemory, OwnKeys: true, NoBarrier: true, ClusterID: db.cluster.ID(),
		TLS: db.options.TLS, TLSConfig: db.options.TLSConfig,
	})
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		next, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, g := range next.Gaps {
			if !r.Intersect(keyrange.Range(g.Range)).Empty() {
				return errorf(ErrGap, "the watch misses the changes of %s: read the keys again", g.Cause)
			}
		}
		if !yield(batchOf(next, r)) {
			return nil
		}
	}
}

func batchOf(from watch.Batch, r keyrange.Range) Batch {
	b := Batch{Timestamp: Timestamp(from.Resolved)}
	for _, c := range from.Changes {
		change := Change{Key: c.Key, Old: c.Old, Timestamp: Timestamp(c.CommitTS)}
		if !c.Deleted {
			change.Value = append([]byte{}, c.Value...)
		}
		if r.Contains(c.Key) {
			b.Changes = append(b.Changes, change)
		}
	}
	return b
}

func (db *DB) watchError(ctx context.Context, err error) error {
	refused := errors.As(err, new(*watch.RefusedError))
	if refused {
		db.checkCertificate(ctx)
	}
	converted := db.public(ctx, err)
	switch {
	case errors.As(err, new(*watch.TooOldError)):
		return errorf(ErrTooOld, "%v", err)
	case errors.As(err, new(*watch.LimitError)):
		return errorf(ErrTooLarge, "%v", err)
	case refused && errors.Is(converted, ErrUnavailable):
		return errorf(ErrUnsupported, "%v", err)
	}
	return converted
}
