package shoal

import (
	"bytes"
	"context"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/client/tracing"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// A PutOption lets the key of a put expire.
type PutOption func(*putOptions)

type putOptions struct {
	ttl   time.Duration
	lease *Lease
	// leased is set by WithLease, and count is the number of options.
	leased bool
	count  int
}

// WithTTL deletes the key after a time, which counts from the transaction's snapshot. It is whole seconds,
// from two seconds to a year. Reads find the key until the cluster has deleted it, a moment later, and
// watches return that deletion.
func WithTTL(ttl time.Duration) PutOption {
	return func(o *putOptions) { o.ttl, o.count = ttl, o.count+1 }
}

// WithLease deletes the key when a lease ends. A lease has at most 1,000 keys. If it has already ended, the
// commit fails with [ErrLeaseEnded].
func WithLease(l *Lease) PutOption {
	return func(o *putOptions) { o.lease, o.leased, o.count = l, true, o.count+1 }
}

// Put sets the value of a key. An empty or nil value is stored as an empty one. Without an option the key is
// permanent, also if it had a TTL or a lease before.
func (tx *Tx) Put(key, value []byte, options ...PutOption) error {
	w := keyclient.Write{Key: bytes.Clone(key), Value: bytes.Clone(value)}
	if err := tx.write(w); err != nil || len(options) == 0 {
		return err
	}
	return tx.fail(tx.expire(w, options))
}

func (tx *Tx) expire(w keyclient.Write, options []PutOption) error {
	var o putOptions
	for _, apply := range options {
		apply(&o)
	}
	put := lease.Put{Key: w.Key, Value: w.Value, TTL: o.ttl}
	if o.count > 1 {
		return errorf(ErrInvalid, "a put can have one lease or one TTL")
	}
	if o.leased && o.lease == nil {
		return errorf(ErrInvalid, "the lease of WithLease is nil")
	}
	if o.leased {
		put.Lease = o.lease.id
	} else if err := lease.CheckTTL(o.ttl); err != nil {
		return errorf(ErrInvalid, "%v", err)
	}
	if tx.expiring == nil {
		tx.expiring = make(map[string]lease.Put)
	}
	tx.expiring[string(w.Key)] = put
	return nil
}

// Delete deletes a key. It succeeds also if the key is absent.
func (tx *Tx) Delete(key []byte) error {
	return tx.write(keyclient.Write{Op: atomicpb.Delete, Key: bytes.Clone(key)})
}

// DeleteRange deletes all keys of a range. It is a scan of the keys with a Delete of each, so the transaction
// depends on the range, and each key counts for its limits. [DB.DeleteRange] deletes any number of keys.
// Both return [ErrInvalid] for a range without any bound.
func (tx *Tx) DeleteRange(r Range) error {
	if tx.turn == nil {
		return tx.fail(errReadOnly)
	}
	if err := checkBounded(r); err != nil {
		return tx.fail(err)
	}
	for row, err := range tx.Scan(r, KeysOnly()) {
		if err == nil {
			err = tx.Delete(row.Key)
		}
		if err != nil {
			return err
		}
	}
	return tx.fail(nil)
}

// checkBounded refuses to delete the zero Range, which is also the Prefix of a variable that is empty by
// mistake.
func checkBounded(r Range) error {
	if len(r.Start)+len(r.End) == 0 {
		return errorf(ErrInvalid, "DeleteRange needs a prefix or a bound, and nothing was deleted: "+
			"Range{Start: []byte{0}} selects all keys")
	}
	return nil
}

// Add adds n to a value that is a decimal int64, such as "-42". An absent key counts as 0, and a key
// with a TTL or a lease keeps it. If the value is no such number, or the sum exceeds 64 bits, the commit
// fails with [ErrNotInteger].
//
// Add does not read the key, so transactions within one region that add to the same permanent counter have
// no conflicts. A later Get of the key returns the sum, and is a read like any other.
func (tx *Tx) Add(key []byte, n int64) error {
	return tx.write(keyclient.Write{Op: atomicpb.Add, Key: bytes.Clone(key), By: n})
}

// Max is like [Tx.Add], but keeps the greater of the value and n. An absent key gets n. A transaction that
// mixes Add, Max and Min on one key reads that key.
func (tx *Tx) Max(key []byte, n int64) error {
	return tx.write(keyclient.Write{Op: atomicpb.Max, Key: bytes.Clone(key), By: n})
}

// Min is like [Tx.Max], but keeps the smaller of the value and n.
func (tx *Tx) Min(key []byte, n int64) error {
	return tx.write(keyclient.Write{Op: atomicpb.Min, Key: bytes.Clone(key), By: n})
}

func (tx *Tx) write(w keyclient.Write) error {
	if tx.turn == nil {
		return tx.fail(errReadOnly)
	}
	if err := tx.fail(checkKey(w.Key)); err != nil {
		return err
	}
	if w.Op.Computes() {
		return tx.compute(w)
	}
	delete(tx.expiring, string(w.Key))
	return tx.db.public(tx.ctx, tx.txn.Write(w))
}

// compute buffers an Add, a Max or a Min. An earlier put of its key keeps its TTL or lease.
func (tx *Tx) compute(w keyclient.Write) error {
	err := tx.txn.Compute(tx.ctx, w)
	if put, expires := tx.expiring[string(w.Key)]; expires && err == nil {
		own := []keyclient.Row{{Key: w.Key}}
		err = tx.txn.Peek(tx.ctx, own)
		put.Value = own[0].Value
		tx.expiring[string(w.Key)] = put
	}
	return tx.db.public(tx.ctx, err)
}

// Put is [Tx.Put] in a transaction of its own.
func (db *DB) Put(ctx context.Context, key, value []byte, options ...PutOption) error {
	return db.Update(ctx, func(tx *Tx) error { return tx.Put(key, value, options...) })
}

// Delete is [Tx.Delete] in a transaction of its own.
func (db *DB) Delete(ctx context.Context, key []byte) error {
	return db.Update(ctx, func(tx *Tx) error { return tx.Delete(key) })
}

// DeleteRange deletes the keys of a range, however many they are, and returns their number. A range without
// any bound is [ErrInvalid]; to delete all keys, pass Range{Start: []byte{0}}.
//
// It is not atomic: it deletes up to 1,000 keys in each transaction, in their order, and a key that is
// written meanwhile may remain. An error describes only the last transaction. Call it again to delete the
// rest.
func (db *DB) DeleteRange(ctx context.Context, r Range) (deleted int, err error) {
	ctx, span := tracing.Start(ctx, "shoal.delete_range")
	defer endSpan(span, &err)
	if err := checkBounded(r); err != nil {
		return 0, err
	}
	for rest, more := keyrange.Range(r), true; more && err == nil; {
		err = db.commit(ctx, func() error {
			n, last, err := db.kv.DeleteFirst(ctx, rest, nil)
			deleted += n
			rest.Start, more = keyrange.After(last), last != nil
			return err
		})
	}
	return deleted, db.public(ctx, err)
}

// AddWithTTL adds n to a counter that expires, in a transaction of its own, and returns the sum. A key with a
// running TTL keeps it, and any other key gets ttl, as with [WithTTL]. Once the TTL is over, the counter
// begins at 0 again. Unlike [Tx.Add], it reads the key, so the calls for one key run one after the other.
func (db *DB) AddWithTTL(ctx context.Context, key []byte, n int64, ttl time.Duration) (sum int64, err error) {
	ctx, span := tracing.Start(ctx, "shoal.add_with_ttl")
	defer endSpan(span, &err)
	if err := lease.CheckTTL(ttl); err != nil {
		return 0, errorf(ErrInvalid, "%v", err)
	}
	add := kvclient.Op{Kind: kvclient.Add, Key: key, By: n, TTL: uint64(ttl / time.Second)}
	err = db.commit(ctx, func() error {
		res, err := db.kv.Apply(ctx, &kvclient.Request{Ops: []kvclient.Op{add}})
		if err == nil {
			sum, _ = strconv.ParseInt(string(res.Rows[0].Value), 10, 64) // Apply has formatted it
		}
		return err
	})
	return sum, db.public(ctx, err)
}
