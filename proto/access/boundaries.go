package access

import (
	"bytes"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// The boundaries of regions are users' keys. A caller sees those in the keyspaces for which it has a grant.
// Any other keyspace looks to it like a single region, so that a scan of API version 1 still passes it. The
// methods of this file take stored keys, and hide nothing for a nil Rights.

// hidden returns the range around a key in which the caller sees no boundary. It returns false if the caller
// may see the key.
func (r *Rights) hidden(key []byte) (start, end []byte, ok bool) {
	if r == nil || r.admin || !r.rules.Enforced {
		return nil, nil, false
	}
	in := r.rules.spaceOf(Use{}, key)
	switch {
	case r.granted[in] != "" || len(r.prefixes[in]) > 0:
		return nil, nil, false
	case r.rules.keyspaces == nil:
		return nil, nil, true
	case in >= 0:
		start, end = keyspace.Range(keyspace.Mode(key[0]), uint32(in))
		return start, end, bytes.Compare(key, start) >= 0
	}
	for _, m := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} { // the keys of version 1 are around these
		lower, upper := keyspace.ModeRange(m)
		if bytes.Compare(key, lower) < 0 {
			return start, memcomparable.Encode(nil, lower), true
		}
		start = memcomparable.Encode(nil, upper)
	}
	return start, nil, in == noSpace
}

// Floor returns the key that is looked up in place of the caller's. If the caller could look up any key, the
// IDs of the regions would show it where their boundaries are.
func (r *Rights) Floor(key []byte) []byte {
	if start, _, ok := r.hidden(key); ok && bytes.Compare(start, key) <= 0 {
		return start
	}
	return key
}

// Shown returns a region as the caller may see it. That is the region itself if nothing is hidden.
func (r *Rights) Shown(region *metapb.Region) *metapb.Region {
	start, end := r.Floor(region.GetStartKey()), region.GetEndKey()
	if first, last, ok := r.hidden(end); ok && len(end) > 0 && bytes.Compare(first, end) < 0 {
		end = last
	}
	if bytes.Equal(start, region.GetStartKey()) && bytes.Equal(end, region.GetEndKey()) {
		return region
	}
	shown := *region
	shown.StartKey, shown.EndKey = start, end
	return &shown
}
