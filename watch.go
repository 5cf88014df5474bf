package shoal

import (
	"context"
	"errors"
	"iter"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/watch"
)

// Change is the change of a key by a committed transaction.
type Change struct {
	// Value is nil if the key was deleted.
	Key, Value []byte
	// Timestamp is that of the commit. Concurrent transactions may have the same one.
	Timestamp Timestamp
}

// Batch has the changes of whole transactions, in the order of their commits.
type Batch struct {
	Changes []Change
	// Timestamp is the moment up to which all changes have been returned. A watch that begins after it, for
	// example after a restart of the program, misses no change and repeats none.
	Timestamp Timestamp
}

// Watch returns the changes of a range after a timestamp, each once. To keep a copy, read the range in a
// View, and watch from its [Tx.Timestamp]. With 0, the watch begins at the present, which its first batch
// names. A timestamp in the future is [ErrInvalid].
//
// While nothing changes, a batch without changes arrives about once a second. The watch continues through the
// failures of stores and schedulers. It ends only with an error, which is its last item: that of ctx,
// [ErrTooOld] or [ErrGap] if the program must read the range again, [ErrDenied] if it has no grant or all
// schedulers refuse its certificate, or [ErrTooLarge] if it is more than 256 MiB behind.
//
// Package [github.com/shoal-kv/shoal/watch] has more options, such as the previous values.
func (db *DB) Watch(ctx context.Context, r Range, after Timestamp) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		both, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(db.life, cancel)()
		err := db.watch(both, keyrange.Range(r), after, func(b Batch) bool { return yield(b, nil) })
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
func (db *DB) watch(ctx context.Context, r keyrange.Range, after Timestamp, yield func(Batch) bool) error {
	present, err := db.kv.Keys().Timestamp(ctx)
	if err != nil {
		return err
	}
	if uint64(after) > present { // the watch would look healthy, and skip all changes until then
		return errorf(ErrInvalid, "timestamp %d is in the future: the cluster is at %d", after, present)
	}
	w, err := watch.Open(ctx, db.cluster.Addresses(), watch.Options{
		Prefix: r.CommonPrefix(), Keyspace: db.options.Keyspace, Txn: true, From: uint64(after), Sorted: true,
		OwnKeys: true, NoBarrier: true, ClusterID: db.cluster.ID(),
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
		change := Change{Key: c.Key, Timestamp: Timestamp(c.CommitTS)}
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
