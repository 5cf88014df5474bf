package rawkv

import (
	"bytes"

	"github.com/shoal-kv/shoal/kv/engine"
)

// leastExpired is the number of expired values from which a scan reports them (request.Rules.OnExpired).
const leastExpired = 128

// skipped describes the expired values that a scan has stepped over.
type skipped struct {
	expired, live int
	// first and last are stored keys of expired values, in the order of the scan.
	first, last []byte
}

func (s *skipped) add(key []byte) {
	if s.expired == 0 {
		s.first = bytes.Clone(key)
	}
	s.expired++
	s.last = append(s.last[:0], key...)
}

// costly reports whether the expired values have at least doubled the cost of the scan.
func (s *skipped) costly() bool { return s.expired >= max(leastExpired, s.live) }

// keys returns the smallest range that contains the expired values.
func (s *skipped) keys() engine.Range {
	lowest, highest := s.first, s.last
	if bytes.Compare(lowest, highest) > 0 {
		lowest, highest = highest, lowest
	}
	return engine.Range{Start: lowest, End: append(highest, 0)}
}
