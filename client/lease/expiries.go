package lease

import (
	"bytes"
	"context"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// Expiry is the end of a key: either its lease, or the deadline of its TTL.
type Expiry struct {
	Lease    ID
	Deadline uint64
}

// Expiries returns the ends of those keys that are not permanent in the transaction's snapshot.
func (t *Txn) Expiries(ctx context.Context, keys [][]byte) (map[string]Expiry, error) {
	names := make([][]byte, len(keys))
	for i, key := range keys {
		names[i] = BindingKey(key)
	}
	rows, err := t.get(ctx, names...)
	if err != nil {
		return nil, err
	}
	members := make([]member, len(rows))
	for i, row := range rows {
		members[i].binding = parseBinding(row)
	}
	if err := t.compare(ctx, members); err != nil {
		return nil, err
	}
	ends := make(map[string]Expiry)
	for _, m := range members {
		if m.bound {
			ends[string(m.binding.key)] = Expiry{m.binding.Lease, m.binding.Deadline}
		}
	}
	return ends, nil
}

// Bindings returns the range that has a row for each key that may expire, in no order of these keys.
func Bindings() keyrange.Range { return keyrange.Prefix(bindingKey("")) }

// BoundKey returns the key that a row of Bindings is for, or nil if the row is malformed.
func BoundKey(row Row) []byte {
	if b := parseBinding(row); b != nil {
		return b.key
	}
	return nil
}

// ExpiryOf returns the end that the value of a binding gives to a key with a value. It is zero if the binding
// is for another key or value.
func ExpiryOf(binding, key, value []byte) Expiry {
	var b bindingValue
	if bound, ok := decode(binding, &b); !ok || !bytes.Equal(bound, key) || !bytes.Equal(Digest(value), b.Value[:]) {
		return Expiry{}
	}
	return Expiry{b.Lease, b.Deadline}
}
