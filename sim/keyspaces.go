package sim

import (
	"bytes"
	"fmt"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// In a cluster with keyspaces, the clients are divided among neighbouring sets of keys: two keyspaces, and,
// with transactions, also raw keys beside them, and clients of API version 1. No operation of a client may
// see or change the keys of another set. The histories of all sets are checked as if each were alone, and
// clients often read and delete everything up to the end of their set, where the next one begins.

// keySpaces returns the sets of keys. Clients use them in turn.
func (c *Config) keySpaces() []*keySpace {
	if !c.Keyspaces {
		return []*keySpace{newKeySpace("", c.Txn, groupSlots)}
	}
	slots := groupSlots / 2
	if c.Txn {
		slots = len(uses) + 1
	}
	of := func(m keyspace.Mode, id uint32) *keySpace {
		k := newKeySpace(string(keyspace.Prefix(m, id)), m == keyspace.Txn, slots)
		k.version, k.id, k.open = keyspace.V2, id, id == keyspace.Default
		k.start, k.end = keyspace.Prefix(m, id), keyspace.Prefix(m, id+1)
		return k
	}
	all := []*keySpace{of(keyspace.Raw, keyspace.Default), of(keyspace.Raw, keyspace.Default+1)}
	if c.Txn {
		all = []*keySpace{
			of(keyspace.Txn, keyspace.Default), of(keyspace.Txn, keyspace.Default+1),
			newKeySpace(lastOfV1, true, slots), of(keyspace.Raw, keyspace.Default+1),
		}
	}
	return all[:min(len(all), max(c.Clients, 1))]
}

// lastOfV1 begins the keys of clients of version 1 in a cluster with keyspaces. The next keys are those of
// transactions in keyspaces.
const lastOfV1 = "w"

// has reports whether a client of these keys may see a key. nil has all keys: it is that of the processes
// that end all clients' transactions.
func (k *keySpace) has(key []byte) bool {
	if k == nil {
		return true
	}
	_, v2 := keyspace.ModeOf(key)
	return v2 == (k.version == keyspace.V2) && bytes.HasPrefix(key, k.start)
}

// overlaps reports whether a region has keys of the client's keyspace. A client of version 1 can read the
// boundaries of all regions.
func (k *keySpace) overlaps(r *metapb.Region) bool {
	if k == nil || k.version != keyspace.V2 {
		return true
	}
	start, end := keys.EncodeBytes(nil, k.start), keys.EncodeBytes(nil, k.end)
	return bytes.Compare(r.StartKey, end) < 0 && (len(r.EndKey) == 0 || bytes.Compare(start, r.EndKey) < 0)
}

// describe sets what a real client says about itself in each request.
func (k *keySpace) describe(ctx *kvrpcpb.Context) {
	if k != nil {
		ctx.ApiVersion, ctx.KeyspaceId = k.version, k.id
	}
}

// encodes reports whether the tasks of the clients contain raw keys that stores keep in another form. The
// tasks of transactions contain stored keys.
func (k *keySpace) encodes() bool { return k != nil && k.version == keyspace.V2 && !k.txn }

// decoded returns a region with boundaries in the form of the keys in the client's tasks.
func (cl *client) decoded(r *metapb.Region) *metapb.Region {
	if !cl.keys.encodes() {
		return r
	}
	r = region.Clone(r)
	for _, key := range []*[]byte{&r.StartKey, &r.EndKey} {
		if len(*key) > 0 {
			user, err := keys.DecodeKey(*key)
			cl.c.must(err)
			*key = user
		}
	}
	return r
}

// divides reports whether a keyspace begins or ends between two neighbours. No scheduler merges them.
func (c *Cluster) divides(a, b *metapb.Region) bool {
	between := a.StartKey
	if bytes.Compare(a.StartKey, b.StartKey) < 0 {
		between = b.StartKey
	}
	return c.separates(between)
}

// checkDivided reports a region that has grown across the boundary of a keyspace. before are the regions that
// had its keys.
func (c *Cluster) checkDivided(r *metapb.Region, before []*cluster.Region) {
	for _, old := range before {
		start := old.Meta.StartKey
		if c.separates(start) && region.Contains(r, start) && !bytes.Equal(start, r.StartKey) {
			c.violate("region %d was merged across the boundary %X of a keyspace", r.Id, start)
		}
	}
}

// aimed returns the stored key for a key that a step has drawn. In a cluster with keyspaces, it is a key of
// any of the clients.
func (c *Cluster) aimed(drawn string) string {
	if c.cfg.Keyspaces {
		var slot, generation, i int
		if _, err := fmt.Sscanf(drawn, "g%02d.%03d/%d", &slot, &generation, &i); err == nil {
			k := c.spaces[i%len(c.spaces)]
			return string(c.stored(k.groups[slot%len(k.groups)].keys[i]))
		}
	}
	return string(c.stored([]byte(drawn)))
}

// undivided returns the start or the end of a keyspace inside a region, which must be split there. It
// returns nil if there is none.
func (c *Cluster) undivided(r *metapb.Region) []byte {
	for _, k := range c.spaces {
		for _, key := range [][]byte{c.stored(k.start), c.stored(k.end)} {
			if k.open && region.Contains(r, key) && !bytes.Equal(key, r.StartKey) {
				return key
			}
		}
	}
	return nil
}

// rightsOf returns the rights of a request's sender. In a run with grants, a client of a keyspace may use
// only that one. Clients of version 1 may do everything, because some of them run gc.
func (f *front) rightsOf(ctx *kvrpcpb.Context) *access.Rights {
	if !f.s.c.cfg.Grants || ctx.GetApiVersion() != keyspace.V2 {
		return nil
	}
	id := ctx.KeyspaceId
	if f.rights[id] == nil {
		name := keyspace.DefaultName
		if id != keyspace.Default {
			name = fmt.Sprint(id)
		}
		grants := []access.Grant{{Certificate: name, Right: access.Write, Keyspace: name}}
		f.rights[id] = access.Table{Mode: access.Enforced, Grants: grants}.Rules(map[uint32]string{id: name}).Of(name)
	}
	return f.rights[id]
}

// checkKeys reports keys in an answer that the client may not see.
func (cl *client) checkKeys(pairs []*kvrpcpb.KvPair) {
	for _, p := range pairs {
		if !cl.keys.has(p.Key) {
			cl.c.violate("client %d, which uses the keys of %q, sees the key %q", cl.id, cl.keys.prefix, p.Key)
		}
	}
}

// checkLock reports a lock that a client of version 2 may not see. Clients of version 1 may resolve all
// locks.
func (cl *client) checkLock(l *kvrpcpb.LockInfo) {
	if k := cl.keys; k != nil && k.version == keyspace.V2 && !(k.has(l.Key) && k.has(l.PrimaryLock)) {
		cl.c.violate("client %d, which uses the keys of %q, sees a lock on %q of a transaction on %q", cl.id, k.prefix, l.Key, l.PrimaryLock)
	}
}
