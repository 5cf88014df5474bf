package watch

import (
	"bytes"
	"context"
	stderrors "errors"
	"fmt"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/receipt"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// space is the set of keys to which the program's keys belong.
type space struct {
	// prefix precedes the program's keys in feeds. It is that of a keyspace, or empty.
	prefix []byte
	// encoded is true if stores keep the keys in memcomparable form. That is so for all except the raw keys of
	// API version 1.
	encoded bool
}

// findSpace returns the space that the options name.
func (w *Watcher) findSpace(ctx context.Context) (space, error) {
	name := w.options.Keyspace
	if name == "" {
		return space{encoded: true}, nil
	}
	id, err := w.pd.KeyspaceID(ctx, name)
	var refused *pdgrpc.Error
	if stderrors.As(err, &refused) {
		return space{}, &RefusedError{fmt.Sprintf("keyspace %q: %s", name, refused.Message)}
	}
	mode := keyspace.Raw
	if w.options.Txn {
		mode = keyspace.Txn
	}
	return space{prefix: keyspace.Prefix(mode, id), encoded: true}, errors.Annotatef(err, "keyspace %q", name)
}

// stored returns the range of the stored keys that begin with a prefix of the program.
func (s space) stored(prefix []byte) (start, end []byte) {
	start, end = prefixRange(append(bytes.Clone(s.prefix), prefix...))
	if s.encoded && len(start) > 0 {
		start = memcomparable.Encode(nil, start)
	}
	if s.encoded && len(end) > 0 {
		end = memcomparable.Encode(nil, end)
	}
	return start, end
}

// prefixRange returns the range of the keys with a prefix.
func prefixRange(prefix []byte) (start, end []byte) { return prefix, keyrange.PrefixEnd(prefix) }

// boundary returns the program's key at a boundary of a stored range, which is empty at both ends of the
// space.
func (s space) boundary(stored []byte) []byte {
	key := stored
	if s.encoded {
		if decoded, _, err := memcomparable.Decode(nil, stored); err == nil {
			key = decoded
		}
	}
	if user, ok := bytes.CutPrefix(key, s.prefix); ok {
		return user
	}
	return nil // the space ends there
}

// hides reports whether a program's key of a transaction is reserved, and the program has not asked for such
// keys.
func (o *Options) hides(key []byte) bool {
	if o.OwnKeys {
		return bytes.HasPrefix(key, []byte(receipt.Prefix))
	}
	return !o.Reserved && o.isReserved(key) && !o.isReserved(o.Prefix)
}

func (o *Options) isReserved(key []byte) bool {
	if o.Keyspace == "" { // the key may begin with the prefix of a keyspace
		key = keyspace.TrimPrefix(key)
	}
	return bytes.HasPrefix(key, []byte(receipt.Prefix))
}
