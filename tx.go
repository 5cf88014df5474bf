package shoal

import (
	"bytes"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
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
	// turn is nil in a View, and in the result of Snapshot. peeks is set only in the result of Snapshot.
	turn     *updateTurn
	peeks    bool
	attempt  int
	onCommit []func(Timestamp)
	// expiring has the puts with a lease or a TTL that no later put or delete has replaced, by key.
	expiring map[string]lease.Put
}

// Timestamp is a moment in the history of a cluster. Later moments have greater timestamps.
type Timestamp uint64

// Time returns the time of a timestamp, by the scheduler's clock.
func (ts Timestamp) Time() time.Time { return timestamp.Time(uint64(ts)) }

// TimestampAt returns the first timestamp of a time's millisecond, for [At] and [DB.Watch]. The scheduler's
// clock may differ from this machine's, so use [DB.Now] for the present.
func TimestampAt(t time.Time) Timestamp {
	const latest = math.MaxUint64 >> timestamp.LogicalBits
	return Timestamp(max(1, timestamp.Compose(min(max(t.UnixMilli(), 0), latest), 0))) // 0 would mean the present
}

// Row is a key with its value.
type Row struct{ Key, Value []byte }

// Entry is a row with its version.
type Entry struct {
	Key, Value []byte
	// Version is the timestamp of the commit that has written the value, or 0 for a write of the reader's own
	// transaction. Each commit of a key has a greater version. Commits of different keys may share one.
	Version Timestamp
}

func rowOf(r keyclient.Row) Row { return Row{r.Key, r.Value} }

func entryOf(r keyclient.Row) Entry { return Entry{r.Key, r.Value, Timestamp(r.Version)} }

// Range has the keys from Start up to End, which it excludes, in the order of their bytes. An empty End means
// no end, so the zero value has all keys.
type Range struct{ Start, End []byte }

// Prefix returns the range of the keys that begin with a prefix.
func Prefix[K ~string | ~[]byte](prefix K) Range { return Range(keyrange.Prefix([]byte(prefix))) }

var (
	errEnded    = errorf(ErrInvalid, "the transaction has ended: use a Tx only inside the function that has received it")
	errReadOnly = errorf(ErrInvalid, "a View cannot write, and neither can a Snapshot: use the Tx of an Update")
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
func (tx *Tx) commit() (Timestamp, error) {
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
	if len(tx.onCommit) > 0 { // they need a timestamp even if nothing was read or written
		_, _ = tx.txn.Timestamp(tx.ctx) // the commit reports its error
	}
	ts, err := tx.txn.Commit(tx.ctx, tx.attempt > 1)
	_ = tx.txn.Fail(errEnded)
	return Timestamp(ts), err
}

// fail ends the transaction with an error, unless that is nil. It returns the transaction's first error.
func (tx *Tx) fail(err error) error { return tx.db.public(tx.ctx, tx.txn.Fail(err)) }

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
	return Timestamp(ts), tx.db.public(tx.ctx, err)
}

// Attempt returns the number of this run of the transaction's function, from 1.
func (tx *Tx) Attempt() int { return tx.attempt }

// OnCommit lets Update call fn before it returns nil, if this run is the one that has committed. So fn may
// have effects that must not be repeated. It receives the timestamp of the commit, which is the version of
// the written keys, or that of the snapshot if nothing was written. In a View, OnCommit is [ErrInvalid].
func (tx *Tx) OnCommit(fn func(Timestamp)) {
	if tx.turn == nil {
		_ = tx.fail(errReadOnly)
	}
	tx.onCommit = append(tx.onCommit, fn)
}

// Snapshot returns the same transaction for reads that cause no conflict: it commits although others have
// changed these keys. Such reads are not serializable, so use them to find candidates, and read the chosen
// key again with tx. The result cannot write.
func (tx *Tx) Snapshot() *Tx {
	return &Tx{db: tx.db, ctx: tx.ctx, txn: tx.txn, peeks: true, attempt: tx.attempt}
}

// Get returns the value of a key, or [ErrNotFound].
func (tx *Tx) Get(key []byte) ([]byte, error) {
	row, err := tx.get(key)
	return row.Value, err
}

// GetEntry is [Tx.Get] with the value's version.
func (tx *Tx) GetEntry(key []byte) (Entry, error) {
	row, err := tx.get(bytes.Clone(key))
	return entryOf(row), err
}

func (tx *Tx) get(key []byte) (keyclient.Row, error) {
	rows := []keyclient.Row{{Key: key}}
	if err := tx.fill(rows); err != nil {
		return keyclient.Row{}, err
	}
	if rows[0].Value == nil {
		return keyclient.Row{}, ErrNotFound
	}
	return rows[0], nil
}

// GetMany returns the values of keys, in their order, with nil for each absent key. An empty value is not
// nil. It reads the keys in parallel.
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
	if tx.peeks {
		return tx.db.public(tx.ctx, tx.txn.Peek(tx.ctx, rows))
	}
	return tx.db.public(tx.ctx, tx.txn.Fill(tx.ctx, rows))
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
