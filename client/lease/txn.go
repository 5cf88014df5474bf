package lease

import (
	"context"
	"encoding/binary"
	stderrors "errors"
	"maps"
	"slices"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Row is a key with its value, which is nil if the key is absent, and its commit timestamp.
type Row struct {
	Key, Value []byte
	Version    uint64
}

// Reader reads the keys of transactions in one keyspace, as they were at a timestamp.
type Reader interface {
	// Get returns a row for each key.
	Get(ctx context.Context, ts uint64, keys [][]byte) ([]Row, error)
	// Digests is Get with the Digest of each value in its place. The values may not fit into memory together.
	Digests(ctx context.Context, ts uint64, keys [][]byte) ([]Row, error)
	// Scan returns the first rows of a range, at most limit.
	Scan(ctx context.Context, ts uint64, r keyrange.Range, limit int) (rows []Row, more bool, err error)
}

// Store is one keyspace of a cluster.
type Store interface {
	Reader
	Timestamp(ctx context.Context) (uint64, error)
	// Commit writes rows atomically. It returns ErrConflict if another transaction has written or locked one of
	// their keys after start. After other errors, the outcome may be unknown.
	Commit(ctx context.Context, start uint64, writes []Row) error
	// Mark makes the scheduler sweep the keyspace, and returns its mark. The answer may be an earlier one, if it
	// was requested after the timestamp since. now is a timestamp that has been allocated.
	Mark(ctx context.Context, since, now uint64) (Mark, error)
}

// Txn is one attempt of one operation. It reads a snapshot, and does not see its own writes.
type Txn struct {
	store Store
	start uint64
	// mark is zero until the transaction needs it.
	mark Mark
	// read has the versions of the keys that were read by name. A nil value in writes deletes its key.
	read      map[string]uint64
	writes    map[string][]byte
	preloaded map[string]Row
}

// Begin begins a transaction. A TTL counts from start, so start must have been allocated after the request
// for the operation arrived.
func Begin(s Store, start uint64) *Txn {
	return &Txn{store: s, start: start, read: make(map[string]uint64), writes: make(map[string][]byte)}
}

// Preload supplies rows of the transaction's snapshot, which it then need not read.
func (t *Txn) Preload(rows []Row) {
	t.preloaded = make(map[string]Row, len(rows))
	for _, row := range rows {
		t.preloaded[string(row.Key)] = row
	}
}

// get reads rows of this package.
func (t *Txn) get(ctx context.Context, keys ...[]byte) (rows []Row, err error) {
	for _, key := range keys {
		if row, ok := t.preloaded[string(key)]; ok {
			rows = append(rows, row)
		}
	}
	if len(rows) < len(keys) {
		if rows, err = t.store.Get(ctx, t.start, keys); err != nil {
			return nil, err
		}
	}
	t.noteVersions(rows)
	return rows, t.checkRestore(ctx, rows)
}

func (t *Txn) noteVersions(rows []Row) {
	for _, row := range rows {
		t.read[string(row.Key)] = row.Version
	}
}

func (t *Txn) scan(ctx context.Context, r keyrange.Range, limit int) (rows []Row, more bool, err error) {
	if rows, more, err = t.store.Scan(ctx, t.start, r, limit); err != nil {
		return nil, false, err
	}
	return rows, more, t.checkRestore(ctx, rows)
}

func (t *Txn) put(key, fields []byte) {
	t.writes[string(key)] = append(binary.BigEndian.AppendUint64(nil, t.start), fields...)
}

func (t *Txn) delete(keys ...[]byte) {
	for _, key := range keys {
		t.writes[string(key)] = nil
	}
}

func (t *Txn) rows() (rows []Row) {
	for _, key := range slices.Sorted(maps.Keys(t.writes)) {
		rows = append(rows, Row{Key: []byte(key), Value: t.writes[key]})
	}
	return rows
}

func (t *Txn) commit(ctx context.Context) error {
	if len(t.writes) == 0 {
		return nil
	}
	return t.store.Commit(ctx, t.start, t.rows())
}

// shortRetries limits the attempts of commitDeletions after the first one.
const shortRetries = 8

// commitDeletions commits a transaction that deletes users' keys. After a conflict, it only confirms that no
// version has changed, and commits at a newer timestamp.
//
// TiKV's clients lock keys without calling DeleteExpired. The shorter an attempt is, the sooner it commits
// between two of their transactions.
func (t *Txn) commitDeletions(ctx context.Context) error {
	err := t.commit(ctx)
	for i := 0; i < shortRetries && stderrors.Is(err, ErrConflict); i++ {
		if err := t.refresh(ctx); err != nil {
			return err
		}
		err = t.commit(ctx)
	}
	return err
}

// refresh moves the transaction to the present, or returns ErrConflict if a key that it has read has changed.
func (t *Txn) refresh(ctx context.Context) (err error) {
	var keys [][]byte
	for _, key := range slices.Sorted(maps.Keys(t.read)) {
		keys = append(keys, []byte(key))
	}
	if t.start, err = t.store.Timestamp(ctx); err != nil {
		return err
	}
	rows, err := t.store.Digests(ctx, t.start, keys)
	if err == nil && slices.ContainsFunc(rows, func(r Row) bool { return r.Version != t.read[string(r.Key)] }) {
		return ErrConflict
	}
	return err
}
