package queue

import "slices"

// span is a range of row numbers, with both ends.
type span [2]uint64

// spans is a set of row numbers: sorted ranges with gaps between them.
type spans []span

func (s spans) search(id uint64) (int, bool) {
	return slices.BinarySearchFunc(s, id, func(at span, id uint64) int {
		switch {
		case at[1] < id:
			return -1
		case at[0] > id:
			return 1
		}
		return 0
	})
}

func (s spans) has(id uint64) bool {
	_, found := s.search(id)
	return found
}

// add returns the set with a range, and the number of rows in it that are new.
func (s spans) add(r span) (_ spans, added uint64) {
	from, _ := s.search(max(r[0], 1) - 1) // a range that ends directly before r grows
	to := from
	added = r[1] - r[0] + 1
	for ; to < len(s) && s[to][0] <= r[1]+1; to++ {
		if low, high := max(s[to][0], r[0]), min(s[to][1], r[1]); low <= high {
			added -= high - low + 1
		}
	}
	if to > from {
		r = span{min(r[0], s[from][0]), max(r[1], s[to-1][1])}
	}
	return slices.Replace(s, from, to, r), added
}

// count returns the number of rows in the set.
func (s spans) count() (n uint64) {
	for _, r := range s {
		n += r[1] - r[0] + 1
	}
	return n
}

// through returns the number up to which all rows are in the set.
func (s spans) through() uint64 {
	if len(s) == 0 || s[0][0] > 1 {
		return 0
	}
	return s[0][1]
}

// spansOf returns the set of some numbers.
func spansOf(ids []uint64) (s spans) {
	for _, id := range ids {
		s, _ = s.add(span{id, id})
	}
	return s
}
