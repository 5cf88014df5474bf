// Package rawkv (internal) has the commands for raw keys: each computes the writes and the response of one
// kind of request (request.Command). Raw keys have no versions and no transactions; the last write wins.
package rawkv

import (
	"context"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file converts raw keys and values between their stored form and that of the clients, for every
// command, and for the server's own path for point reads and writes. The form depends on the request's API
// version and on the store's mode (keyspace.Layout). A value that can expire ends with its expiry. The store
// that receives the write computes it as an absolute time, so all replicas are equal, and the layers below do
// not read a clock. A read compares the expiry with the time at which it got its snapshot: a value that has
// expired by then does not exist.

// Rules are a store's rules for the requests of one API version.
type Rules struct {
	*request.Rules
	Layout keyspace.Layout
}

// RulesFor returns the rules for a request with a Context.
func RulesFor(r *request.Rules, c *kvrpcpb.Context) Rules {
	switch {
	case c.GetApiVersion() == keyspace.V2:
		return Rules{r, keyspace.V2}
	case r.TTL:
		return Rules{r, keyspace.V1TTL}
	}
	return Rules{r, keyspace.V1}
}

// expires reports whether values can expire.
func (r Rules) expires() bool { return r.Layout != keyspace.V1 }

// stored returns the stored form of a client's key or bound. An empty bound remains empty.
func (r Rules) stored(key []byte) []byte {
	if r.Layout != keyspace.V2 || len(key) == 0 {
		return key
	}
	return keys.EncodeBytes(nil, key)
}

// ParseCF returns the column family with a name. In API version 2, the keys of transactions are in the same
// column families, so there is only the default one for raw keys.
func (r Rules) ParseCF(name string) (engine.CF, error) {
	cf, err := request.ParseCF(name)
	if err == nil && cf != engine.Default && r.Layout == keyspace.V2 {
		return 0, &request.InvalidError{Reason: fmt.Sprintf("column family %q: in API version 2 raw keys have only the column family default", name)}
	}
	return cf, err
}

// Put returns the write of one pair at the time now. If values cannot expire, it ignores now, and the write
// refers to the caller's value without a copy.
func Put(r Rules, cf string, key, value []byte, ttl uint64, now time.Time) (storage.Modify, error) {
	if r.expires() {
		to := make([]byte, 0, keyspace.StoredLen(r.Layout, len(value)))
		value = keyspace.AppendValue(to, r.Layout, value, keys.Expiry(seconds(now), ttl))
	} else if ttl != 0 { // the value would never expire
		return storage.Modify{}, ErrNoTTL
	}
	return change(r, storage.Put, cf, key, value)
}

// Delete returns the write that deletes one key.
func Delete(r Rules, cf string, key []byte) (storage.Modify, error) {
	return change(r, storage.Delete, cf, key, nil)
}

func change(r Rules, op storage.Op, cfName string, key, value []byte) (storage.Modify, error) {
	cf, err := r.ParseCF(cfName)
	if err == nil {
		key = r.stored(key)
		err = r.Limits.CheckEntry(entry.OpSize(len(key), len(value)))
	}
	return storage.Modify{Op: op, CF: cf, Key: key, Value: value}, err
}

// seconds returns the seconds since 1970, or 0 for an earlier time.
func seconds(t time.Time) uint64 { return uint64(max(0, t.Unix())) }

var ErrNoTTL = &request.InvalidError{
	Code:   errcode.OtherData,
	Reason: errtext.TTLNotEnabled + ": values expire only in a cluster whose stores were made with storage.enable-ttl = true",
}

// Snapshot shows the raw values of a snapshot at one time.
type Snapshot struct {
	storage.Snapshot
	rules Rules
	now   uint64
}

// At returns the raw values of snap at the time now. If values cannot expire, it ignores now.
func At(r Rules, snap storage.Snapshot, now time.Time) Snapshot {
	return Snapshot{Snapshot: snap, rules: r, now: seconds(now)}
}

// Get reads a client's key, which must be in the region. value is nil if the key does not exist. expiry is 0
// if it never expires.
func (s *Snapshot) Get(cf engine.CF, key []byte) (value []byte, expiry uint64, err error) {
	return s.GetInto(nil, cf, key)
}

// GetInto is Get with the value at the beginning of room, if that is possible (storage.GetInto).
func (s *Snapshot) GetInto(room []byte, cf engine.CF, key []byte) (value []byte, expiry uint64, err error) {
	key = s.rules.stored(key)
	if !region.Contains(s.Region(), key) {
		return nil, 0, &region.KeyNotInRegionError{Key: key, Region: s.Region()}
	}
	stored, err := storage.GetInto(s.Snapshot, room, cf, key)
	if err != nil {
		return nil, 0, request.Internal(err, "reading a key")
	}
	if stored == nil {
		return nil, 0, nil
	}
	return s.see(stored)
}

// see splits a stored value. The returned value is nil if it has expired.
func (s *Snapshot) see(stored []byte) (value []byte, expiry uint64, err error) {
	if !s.rules.expires() {
		return stored, 0, nil
	}
	value, expiry, err = keyspace.SplitValue(s.rules.Layout, stored)
	if err != nil {
		return nil, 0, request.Internal(err, "reading a value")
	}
	if keys.Expired(expiry, s.now) {
		return nil, 0, nil
	}
	return value, expiry, nil
}

// each calls visit for the pairs of a range that have not expired, like request.Each. With opts.KeyOnly
// the value is nil.
func (s *Snapshot) each(
	ctx context.Context, cf engine.CF, opts engine.IterOptions, reverse bool,
	visit func(key, value []byte) (more bool, err error),
) error {
	keyOnly, expires := opts.KeyOnly, s.rules.expires()
	opts.KeyOnly = keyOnly && !expires
	var user []byte
	var skips skipped
	err := request.Each(ctx, s.Snapshot, cf, opts, reverse, func(key, value []byte) (bool, error) {
		var err error
		if expires {
			if value, _, err = s.see(value); value == nil || err != nil {
				skips.add(key)
				return true, err
			}
			skips.live++
		}
		if keyOnly {
			value = nil
		}
		if s.rules.Layout == keyspace.V2 {
			if user, _, err = keys.DecodeBytes(user[:0], key); err != nil {
				return false, request.Internal(err, "reading a key")
			}
			key = user
		}
		return visit(key, value)
	})
	if skips.costly() && s.rules.OnExpired != nil { // also after an error: the scan may have run out of time
		s.rules.OnExpired(s.Region(), cf, skips.keys())
	}
	return err
}
