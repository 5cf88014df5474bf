package queue

import "slices"

// interval is a range of row numbers, with both ends.
type interval [2]uint64

// intervals is a set of row numbers: sorted ranges with gaps between them.
type intervals []interval

func (s intervals) search(id uint64) (int, bool) {
	return slices.BinarySearchFunc(s, id, func(at interval, id uint64) int {
		switch {
		case at[1] < id:
			return -1
		case at[0] > id:
			return 1
		}
		return 0
	})
}

func (s intervals) has(id uint64) bool {
	_, found := s.search(id)
	return found
}

// add returns the set with a range, and the number of rows in it that are new.
func (s intervals) add(r interval) (_ intervals, added uint64) {
	from, _ := s.search(max(r[0], 1) - 1) // a range that ends directly before r grows
	to := from
	added = r[1] - r[0] + 1
	for ; to < len(s) && s[to][0] <= r[1]+1; to++ {
		if low, high := max(s[to][0], r[0]), min(s[to][1], r[1]); low <= high {
			added -= high - low + 1
		}
	}
	if to > from {
		r = interval{min(r[0], s[from][0]), max(r[1], s[to-1][1])}
	}
	return slices.Replace(s, from, to, r), added
}

// count returns the number of rows in the set.
func (s intervals) count() (n uint64) {
	for _, r := range s {
		n += r[1] - r[0] + 1
	}
	return n
}

// through returns the number up to which all rows are in the set.
func (s intervals) through() uint64 {
	if len(s) == 0 || s[0][0] > 1 {
		return 0
	}
	return s[0][1]
}

// intervalsOf returns the set of some numbers.
func intervalsOf(ids []uint64) (s intervals) {
	for _, id := range ids {
		s, _ = s.add(interval{id, id})
	}
	return s
}
