// Package keyrange computes with ranges of keys, in the order of their bytes.
package keyrange

import (
	"bytes"
	"slices"
)

// Range has the keys from Start up to End, which it excludes. An empty End means no end.
type Range struct{ Start, End []byte }

// Prefix returns the range of the keys that begin with a prefix.
func Prefix(prefix []byte) Range { return Range{prefix, PrefixEnd(prefix)} }

// PrefixEnd returns the first key after all keys that begin with a prefix; nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	for end := bytes.Clone(prefix); len(end) > 0; end = end[:len(end)-1] {
		if end[len(end)-1]++; end[len(end)-1] != 0 {
			return end
		}
	}
	return nil
}

// After returns the least key that is greater than a key.
func After(key []byte) []byte { return append(slices.Clip(key), 0) }

// CommonLength returns the length of the common prefix of two keys.
func CommonLength(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// CommonPrefix returns the longest prefix of all keys in a range that is not empty.
func (r Range) CommonPrefix() []byte {
	n := CommonLength(r.Start, r.End)
	if len(r.End) > 0 && (n == len(r.Start) || !bytes.Equal(r.End, PrefixEnd(r.Start[:n+1]))) {
		return r.Start[:n]
	}
	n = len(r.End) // the range ends with this prefix, and so with each longer one that only adds 0xff
	for n < len(r.Start) && r.Start[n] == 0xff {
		n++
	}
	return r.Start[:n]
}

// Intersect returns the range of the keys that are in both ranges.
func (r Range) Intersect(o Range) Range {
	if bytes.Compare(o.Start, r.Start) > 0 {
		r.Start = o.Start
	}
	if len(r.End) == 0 || len(o.End) > 0 && bytes.Compare(o.End, r.End) < 0 {
		r.End = o.End
	}
	return r
}

// Contains reports whether a key is in the range.
func (r Range) Contains(key []byte) bool {
	return bytes.Compare(key, r.Start) >= 0 && (len(r.End) == 0 || bytes.Compare(key, r.End) < 0)
}

// Overlaps reports whether one of the ranges begins within the other.
func (r Range) Overlaps(o Range) bool { return r.Contains(o.Start) || o.Contains(r.Start) }

// Empty reports whether the range contains no key.
func (r Range) Empty() bool { return len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 }

// Skip returns what remains of the range after a scan has read first, the part with which it begins. ended is
// set if nothing remains. rest alone could not show that, because an empty End means no end.
func (r Range) Skip(first Range, reverse bool) (rest Range, ended bool) {
	if reverse {
		return Range{r.Start, first.Start}, bytes.Equal(first.Start, r.Start)
	}
	return Range{first.End, r.End}, bytes.Equal(first.End, r.End)
}
