package lease

import (
	"bytes"
	"context"
	"encoding/hex"
	"slices"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A plain put of the same value makes a key permanent only by its later version, and a restore keeps no
// versions. So a restore must delete the bindings that such puts have outdated, or their keys would expire.
// A backup finds them while the cluster has the versions (Outdated), and a log has the versions (Saved).

// Outdated examines the first bindings of a part of Bindings at a timestamp. It returns the names of those
// whose key has the bound value from a later write, and the start of the next part, or nil.
func Outdated(ctx context.Context, s Store, ts uint64, part keyrange.Range) (names []string, next []byte, _ error) {
	t := Begin(s, ts)
	rows, more, err := t.scan(ctx, part, maxBatch)
	if err != nil {
		return nil, nil, err
	}
	if more {
		next = keyrange.After(rows[len(rows)-1].Key)
	}
	var bindings []*binding
	var keys [][]byte
	for _, row := range rows {
		if b := parseBinding(row); b != nil {
			bindings, keys = append(bindings, b), append(keys, b.key)
		}
	}
	digests, err := s.Digests(ctx, ts, keys)
	if err != nil {
		return nil, nil, err
	}
	for i, b := range bindings {
		if now := digests[i]; bytes.Equal(now.Value, b.Value[:]) && !t.binds(b, now.Version, now.Value) {
			names = append(names, nameOf(b.key))
		}
	}
	return names, next, nil
}

// Saved are the bindings of one keyspace in a backup and its log, by the digests of their keys.
type Saved map[[digestSize]byte]savedBinding

type savedBinding struct {
	bindingValue
	// version is 0 for a binding of the backup.
	version uint64
	// apart is set while the binding may have been written without its key, by an earlier restore. The key's
	// version then proves nothing.
	apart    bool
	outdated bool
}

func parseName(name string) (digest [digestSize]byte, ok bool) {
	decoded, err := hex.DecodeString(name)
	copy(digest[:], decoded)
	return digest, err == nil && len(decoded) == digestSize
}

// Add records a row of the backup, with version 0, or a change of the log. It ignores all except the bindings
// of keys with a prefix.
func (s Saved) Add(row Row, prefix []byte) {
	if !bytes.HasPrefix(row.Key, []byte(bindingPrefix)) {
		return
	}
	name, ok := parseName(nameIn(row.Key))
	if b := parseBinding(row); b != nil && bytes.HasPrefix(b.key, prefix) {
		apart := row.Version > 0 && mayBeRestored(row)
		s[name] = savedBinding{bindingValue: b.bindingValue, version: row.Version, apart: apart}
	} else if ok {
		delete(s, name)
	}
}

// Outdate records a result of Outdated. It follows the rows of the backup, and precedes the log.
func (s Saved) Outdate(names []string) {
	for _, name := range names {
		if digest, ok := parseName(name); ok {
			s[digest] = savedBinding{outdated: true}
		}
	}
}

// NoteWrite records a change of a user's key. The log has the changes of different keys in any order, so the
// caller adds all bindings first.
func (s Saved) NoteWrite(key []byte, version uint64) {
	name := [digestSize]byte(Digest(key))
	if b, found := s[name]; found {
		b.apart = b.apart && version != b.version
		b.outdated = b.outdated || !b.apart && version > b.version
		s[name] = b
	}
}

// Deletions returns the keys of the outdated bindings. Sweepers delete their entries.
func (s Saved) Deletions() (keys [][]byte) {
	for name, b := range s { // order-free: sorted below
		if b.outdated {
			keys = append(keys, bindingKey(hex.EncodeToString(name[:])))
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}

// Expiry returns the lease or the deadline of a key with a value. Both are 0 if the key is permanent.
func (s Saved) Expiry(key, value []byte) (_ ID, deadline uint64) {
	if b, found := s[[digestSize]byte(Digest(key))]; found && !b.outdated && bytes.Equal(Digest(value), b.Value[:]) {
		return b.Lease, b.Deadline
	}
	return 0, 0
}
