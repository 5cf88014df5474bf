package request

import "slices"

// rangeLatches keeps the deletion of a raw range from landing between the comparison and the write of a swap.
// The swap would bring back a key whose deletion was acknowledged.
//
// A range has too many keys to latch them all. But two tasks exclude each other if they share any latch. So a
// deletion latches the start of its range, and whichever task arrives later also takes the latches that the
// earlier task has named.
type rangeLatches struct {
	// swaps and deletions are the tasks that hold their latches or wait for them.
	swaps, deletions map[*Task]struct{}
}

func newRangeLatches() rangeLatches {
	return rangeLatches{swaps: make(map[*Task]struct{}), deletions: make(map[*Task]struct{})}
}

// keysOf returns all keys that a task must latch.
func (r *rangeLatches) keysOf(t *Task) [][]byte {
	keys := slices.Clip(t.needs.Latches)
	switch {
	case t.needs.Swaps:
		for deletion := range r.deletions { // order-free: a set of latches is sorted
			if deletion.Uses.Ranges[0].containsAny(t.Uses.Keys) {
				keys = append(keys, deletion.needs.Latches...)
			}
		}
	case t.needs.DeletesRange:
		for swap := range r.swaps { // order-free: a set of latches is sorted
			if t.Uses.Ranges[0].containsAny(swap.Uses.Keys) {
				keys = append(keys, swap.needs.Latches...)
			}
		}
	}
	return keys
}

// enter records that a task has requested its latches.
func (r *rangeLatches) enter(t *Task) {
	switch {
	case t.needs.Swaps:
		r.swaps[t] = struct{}{}
	case t.needs.DeletesRange:
		r.deletions[t] = struct{}{}
	}
}

// leave records that a task has released its latches.
func (r *rangeLatches) leave(t *Task) {
	delete(r.swaps, t)
	delete(r.deletions, t)
}
