package gap

import (
	"bytes"
	"cmp"
	"math"
	"slices"
)

// Each run of gc adds Collected gaps, so they have a limit of their own, and displace no others. They are
// joined by their keys and not by their age. Otherwise the deletions of cart/1 and user/1 would become one
// gap, and a spool would set its rows for sensor/… aside.
const maxCollected = 16

func isCollected(g Gap) bool { return g.Cause == Collected }

// joinClosest returns at most maxCollected gaps that cover the given ones, which it reorders. The widest
// spaces between the gaps remain.
func joinClosest(all List) (joined List) {
	slices.SortStableFunc(all, func(a, b Gap) int { return bytes.Compare(a.Start, b.Start) })
	if len(all) <= maxCollected {
		return all
	}
	// closeness[i] is that of gap i to the gaps before it.
	closeness, order, before := make([]int, len(all)), make([]int, 0, len(all)), all[0]
	for i := 1; i < len(all); i++ {
		closeness[i], order = closenessOf(before.End, all[i].Start), append(order, i)
		before.cover(all[i])
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(closeness[a], closeness[b]) })
	separate := order[:maxCollected-1]
	for i, g := range all {
		if i == 0 || slices.Contains(separate, i) {
			joined = append(joined, g)
			continue
		}
		last := &joined[len(joined)-1]
		last.cover(g)
		last.Timestamp = max(last.Timestamp, g.Timestamp)
	}
	return joined
}

// closenessOf rates the space between the end of a range and a later start. It grows with their common
// prefix, and then falls with the difference of their next bytes.
func closenessOf(end, start []byte) int {
	if len(end) == 0 || bytes.Compare(end, start) >= 0 || bytes.HasPrefix(start, end) {
		return math.MaxInt
	}
	common := 0
	for end[common] == start[common] {
		common++
	}
	return common<<8 - int(start[common]-end[common])
}

// LastDeletion returns the latest time at which a stored key may have been deleted without a record that
// remains, or 0. now stands for the time of a gap without a timestamp.
func (l List) LastDeletion(key []byte, now uint64) (ts uint64) {
	for _, g := range l {
		contains := bytes.Compare(g.Start, key) <= 0 && (len(g.End) == 0 || bytes.Compare(key, g.End) < 0)
		if contains && g.Cause&(Collected|DeleteRange) != 0 {
			ts = max(ts, cmp.Or(g.Timestamp, now))
		}
	}
	return ts
}
