package ctl

import "hash/maphash"

// mostSeen limits the memory of seenKeys to about 80 MiB.
const mostSeen = 4 << 20

// seenKeys counts the rows of a file that repeat a key. It finds a repetition of the previous row's key, and
// of any of the first mostSeen keys. The zero value is ready.
type seenKeys struct {
	// sorted is set if the keys must ascend, so that only the previous one can be repeated.
	sorted bool

	hashes   map[uint64]struct{}
	last     uint64
	repeated int64
}

var keySeed = maphash.MakeSeed()

// add reports whether the key is a repetition.
func (s *seenKeys) add(key []byte) bool {
	if s.hashes == nil {
		s.hashes = make(map[uint64]struct{})
	}
	hash := maphash.Bytes(keySeed, key)
	_, seen := s.hashes[hash]
	if seen = seen || hash == s.last; seen {
		s.repeated++
	} else if !s.sorted && len(s.hashes) < mostSeen {
		s.hashes[hash] = struct{}{}
	}
	s.last = hash
	return seen
}
