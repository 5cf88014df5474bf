package lease

import (
	"bytes"
	"context"
)

// An add, a max or a min keeps the TTL or the lease of its key. A binding names one version and one value, so
// the commit of the new value must write the binding again.

// BindingKey returns the key of the row that lets a user's key expire.
func BindingKey(key []byte) []byte { return bindingKey(nameOf(key)) }

// IsBinding reports whether a key is a result of BindingKey.
func IsBinding(key []byte) bool { return bytes.HasPrefix(key, []byte(bindingPrefix)) }

// Computed is a user's row in the transaction's snapshot, with the value that replaces it.
type Computed struct {
	Row
	Next []byte
}

// Keep returns the rows that the commit of computed values must also write, so that their keys still expire.
// That commit must fail if a key has changed since the snapshot. The end of a lease deletes these rows
// together with the keys, so the commit need not depend on the lease.
//
// If a key is due for deletion, Keep deletes it like DeleteExpired, and returns ErrConflict. Otherwise a
// stream of additions could make each of the sweeper's deletions fail, and the counter would never expire.
func (t *Txn) Keep(ctx context.Context, keys []Computed) ([]Row, error) {
	rows, next := make([]Row, len(keys)), make(map[string][]byte, len(keys))
	for i, c := range keys {
		rows[i], next[string(c.Key)] = c.Row, c.Next
	}
	bindings, err := t.liveBindings(ctx, rows)
	if err != nil {
		return nil, err
	}
	for _, b := range bindings {
		b.Value = [digestSize]byte(Digest(next[string(b.key)]))
		t.putBinding(b)
	}
	return t.rows(), nil
}
