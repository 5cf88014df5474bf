package shoal

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Tx is a transaction. It reads one snapshot, and its reads see its own writes, which it keeps in memory
// until the commit. It uses the context of its Update or View, is valid only until their function returns,
// and is not safe for concurrent use.
//
// After any error but [ErrNotFound], all later calls fail, and the transaction does not commit, even if the
// function ignores the error.
//
// A Tx copies the keys and values that it receives. Those that it returns belong to the caller.
type Tx struct {
	db  *DB
	ctx context.Context
	txn *keyclient.Txn
	// turn is nil in a View.
	turn *updateTurn
	// expiring has the puts with a lease or a TTL that no later write has replaced, by key.
	expiring map[string]lease.Put
}

// Timestamp is a moment in the history of a cluster. Later moments have greater timestamps.
type Timestamp uint64

// Time returns the time of a timestamp, by the scheduler's clock.
func (ts Timestamp) Time() time.Time { return timestamp.Time(uint64(ts)) }

// Row is a key with its value.
type Row struct{ Key, Value []byte }

// Range has the keys from Start up to End, which it excludes, in the order of their bytes. An empty End means
// no end, so the zero value has all keys.
type Range struct{ Start, End []byte }

// Prefix returns the range of the keys that begin with a prefix.
func Prefix[K ~string | ~[]byte](prefix K) Range { return Range(keyrange.Prefix([]byte(prefix))) }

var (
	errEnded    = errorf(ErrInvalid, "the transaction has ended: use a Tx only inside the function that has received it")
	errReadOnly = errorf(ErrInvalid, "a View cannot write: use Update")
)

func (tx *Tx) run(fn func(*Tx) error) error {
	if err := tx.db.checkUsable(tx.ctx); err != nil {
		return err
	}
	mayCommit := false
	defer func() { // also after a panic, which the caller may recover from
		if !mayCommit {
			_ = tx.txn.Fail(errEnded)
		}
	}()
	err := fn(tx)
	mayCommit = err == nil
	return err
}

// commit returns an error of the packages below.
func (tx *Tx) commit(repeated bool) error {
	if tx.turn != nil {
		tx.db.committing.RLock()
		defer tx.db.committing.RUnlock()
		if tx.db.life.Err() != nil {
			_ = tx.txn.Fail(errClosed)
		}
	}
	if len(tx.expiring) > 0 {
		byKey := func(a, b lease.Put) int { return bytes.Compare(a.Key, b.Key) }
		_ = tx.txn.Fail(tx.db.kv.Expire(tx.ctx, tx.txn, slices.SortedFunc(maps.Values(tx.expiring), byKey)))
	}
	_, err := tx.txn.Commit(tx.ctx, repeated)
	_ = tx.txn.Fail(errEnded)
	return err
}

// fail ends the transaction with an error, unless that is nil. It returns the transaction's first error.
func (tx *Tx) fail(err error) error { return public(tx.ctx, tx.txn.Fail(err)) }

// checkKey returns an error for a key that no transaction may use.
func checkKey(key []byte) error {
	if kvclient.IsReceipt(key) {
		return errorf(ErrInvalid, "keys that begin with %q are reserved", kvclient.ReceiptPrefix)
	}
	return public(context.Background(), kvclient.CheckKey(key))
}

// Timestamp returns the moment of the transaction's snapshot, for [At] and [DB.Watch].
func (tx *Tx) Timestamp() (Timestamp, error) {
	ts, err := tx.txn.Timestamp(tx.ctx)
	return Timestamp(ts), public(tx.ctx, err)
}

// Get returns the value of a key, or [ErrNotFound].
func (tx *Tx) Get(key []byte) ([]byte, error) {
	rows := []keyclient.Row{{Key: key}}
	if err := tx.fill(rows); err != nil {
		return nil, err
	}
	if rows[0].Value == nil {
		return nil, ErrNotFound
	}
	return rows[0].Value, nil
}

// GetMany returns the values of keys, in their order, with nil for each absent key. It reads them in
// parallel.
func (tx *Tx) GetMany(keys ...[]byte) ([][]byte, error) {
	rows := make([]keyclient.Row, len(keys))
	for i, key := range keys {
		rows[i].Key = key
	}
	if err := tx.fill(rows); err != nil {
		return nil, err
	}
	values := make([][]byte, len(rows))
	for i := range rows {
		values[i] = rows[i].Value
	}
	return values, nil
}

func (tx *Tx) fill(rows []keyclient.Row) error {
	for i := range rows {
		if err := tx.fail(checkKey(rows[i].Key)); err != nil {
			return err
		}
		tx.awaitTurn(rows[i].Key)
	}
	return public(tx.ctx, tx.txn.Fill(tx.ctx, rows))
}

// awaitTurn waits for the turn at a key if other transactions already take turns at it. That helps only
// before the snapshot is chosen.
func (tx *Tx) awaitTurn(key []byte) {
	if tx.turn == nil || tx.turn.isHeld() || tx.txn.Started() {
		return
	}
	if tx.db.hot.has(key) || tx.db.contended.Len(string(key)) > 0 {
		tx.turn.take(tx.ctx, key)
	}
}

// A ScanOption changes a scan.
type ScanOption func(*scanOptions)

type scanOptions struct {
	reverse, limited bool
	limit            int
}

func scanOptionsOf(options []ScanOption) (o scanOptions) {
	for _, apply := range options {
		apply(&o)
	}
	return o
}

// Reverse makes a scan begin with the last key of its range.
func Reverse() ScanOption { return func(o *scanOptions) { o.reverse = true } }

// Limit ends a scan after n rows. It has the effect of a break, but no further rows are fetched.
func Limit(n int) ScanOption { return func(o *scanOptions) { o.limited, o.limit = true, n } }

// Scan returns the rows of a range, in the order of their keys. It fetches them in pages while the loop runs.
// An error is the last item. The loop may write: it sees the writes from before its beginning, and no later
// ones.
//
// In an Update, the transaction depends on the part of the range that the loop has passed, and on no more: if
// the loop stops at the first row, changes behind that row cause no conflict.
func (tx *Tx) Scan(r Range, options ...ScanOption) iter.Seq2[Row, error] {
	o := scanOptionsOf(options)
	return func(yield func(Row, error) bool) {
		more, count := !o.limited || o.limit > 0, 0
		var err error
		for _, part := range kvclient.WithoutReceipts(keyrange.Range(r), o.reverse) {
			if !more || err != nil {
				break
			}
			scan := keyclient.Scan{Range: part, Reverse: o.reverse, Limit: max(0, o.limit-count)}
			err = tx.txn.Scan(tx.ctx, scan, func(row keyclient.Row) bool {
				count++
				more = yield(Row{row.Key, row.Value}, nil) && count != o.limit
				return more
			})
		}
		if err != nil && more {
			yield(Row{}, public(tx.ctx, err))
		}
	}
}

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

// Put sets the value of a key. The value must not be empty. Without an option the key is permanent, also if
// it had a TTL or a lease before.
func (tx *Tx) Put(key, value []byte, options ...PutOption) error {
	if len(value) == 0 {
		return tx.fail(errorf(ErrInvalid, "the value of key %.100q is empty: store at least one byte, or delete the key", key))
	}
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

// Add adds n to a value that is a decimal int64, such as "-42". An absent key counts as 0, and the key
// becomes permanent. If the value is no such number, or the sum exceeds 64 bits, the commit fails with
// [ErrNotInteger].
//
// Add does not read the key, so transactions within one region that add to the same counter have no
// conflicts. A later Get of the key returns the sum, and is a read like any other.
func (tx *Tx) Add(key []byte, n int64) error {
	return tx.write(keyclient.Write{Op: atomicpb.Add, Key: bytes.Clone(key), By: n})
}

func (tx *Tx) write(w keyclient.Write) error {
	if tx.turn == nil {
		return tx.fail(errReadOnly)
	}
	if err := tx.fail(checkKey(w.Key)); err != nil {
		return err
	}
	delete(tx.expiring, string(w.Key))
	return public(tx.ctx, tx.txn.Write(w))
}
