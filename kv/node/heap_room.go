package node

import (
	"os"
	"runtime/debug"
)

// A garbage collection of Go cannot rest, as a compaction does. Under a small quota it takes all of the
// store's CPU time for about 200 ms, and the callers of all other stores soon wait for this one. With Go's
// default, a busy store with a small heap collects every ten seconds. So such a store lets its heap grow
// further between two collections. The memory limit still applies.

const (
	// collectorVariable is the Go runtime's variable. A value that the user sets takes precedence.
	collectorVariable = "GOGC"
	// A small heap may grow by maxHeapRoom, or by 1/heapRoomShare of the memory limit if that is less.
	maxHeapRoom, heapRoomShare = 320 << 20, 4
	// usualPercent is Go's default: the heap may grow by as much as is in use.
	usualPercent = 100
)

// heapRoom adapts the collector's percentage to the memory in use. Its zero value is ready.
type heapRoom struct {
	// extra is what it has added to usualPercent.
	extra int
}

// adapt is called regularly, with the cores of the store and the bytes in use.
func (h *heapRoom) adapt(cores float64, used uint64) {
	extra := 0
	if isSmallQuota(cores) && os.Getenv(collectorVariable) == "" {
		extra = collectorPercent(used, uint64(debug.SetMemoryLimit(-1))) - usualPercent
	}
	if extra != h.extra { // a change stops all goroutines for a moment
		h.extra = extra
		debug.SetGCPercent(usualPercent + extra)
	}
}

// collectorPercent returns the growth of the heap between two collections, in percent of the memory in use.
func collectorPercent(used, limit uint64) int {
	const leastUsed = 32 << 20 // nothing counts as used before the first collection
	room := min(maxHeapRoom, limit/heapRoomShare)
	return max(usualPercent, int(100*room/max(used, leastUsed)))
}
