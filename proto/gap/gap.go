// Package gap (internal) describes changes of transactions' keys that bypass change feeds: bulk loads,
// deleted ranges, and recoveries after a lost majority. A client that keeps a copy must learn of them, also
// if it was not connected at the time. So each replica keeps the gaps of its region beside the data, and they
// follow the data through splits, merges and snapshots.
//
// A gap gets its timestamp in a second step:
//
//  1. A replica that applies such a change records a gap without a timestamp.
//  2. The region's leader gets a timestamp, and proposes it for the gaps that it has applied (AppendStamp).
//
// So a read at or above the timestamp sees the change, and a feed from there need not report it. A timestamp
// in the change's own entry would be too early: a backup could get a later one, and read the region before
// the entry is applied. Until the second step, every new feed reports the gap.
//
// The deletions that gc has removed are gaps too. No feed reaches back to them, but a client that writes a
// row late must know whether its key may have been deleted meanwhile (package spool).
//
// Gaps need no feature level: an earlier build ignores their keys, their timestamps in the log, and their
// field in a snapshot. It records none, so clients ask stores whether they report gaps (Metadata), and a
// snapshot from it is a gap itself (Unrecorded).
package gap

import (
	"bytes"
	"slices"
	"strings"
)

// Cause is a set of reasons for a gap. The numbers are on disk.
type Cause uint8

// The reasons.
const (
	Ingest Cause = 1 << iota
	DeleteRange
	Recovery
	// Unrecorded means that the data came from a store of an earlier release, which records no gaps. Probably
	// there was none.
	Unrecorded
	// Collected means that gc has removed the records of deletions. The gap's timestamp is that of the newest
	// one, so it is below the safe point.
	Collected
)

func (c Cause) String() string {
	var names []string
	for i, name := range []string{
		"a bulk load", "the deletion of a range", "a recovery after a lost majority",
		"changes that a store of an earlier release has not recorded", "deletions that gc has removed",
	} {
		if c&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	if names == nil {
		return "an unknown operation"
	}
	return strings.Join(names, " and ")
}

// Gap is a range in which keys may have changed without an event of a feed.
type Gap struct {
	// Start and End are stored keys. An empty End means the end of the key space.
	Start, End []byte
	Cause      Cause
	// Timestamp was issued after the change was applied. While it is 0, Index is the index of the change in the
	// region's log, or 0 if the change precedes the region's present range.
	Timestamp, Index uint64
}

// List has the gaps of a region. No method modifies its receiver.
type List []Gap

// maxGaps limits the gaps of a list that concern feeds. Beyond it, two gaps become one that covers both. So a
// feed may report a gap that does not concern it, and never omits one.
const maxGaps = 8

// Add returns the list with further gaps.
func (l List) Add(more ...Gap) List {
	var collected, all List
	for _, g := range slices.Concat(l, more) {
		if isCollected(g) {
			collected = append(collected, g)
		} else {
			all = append(all, g)
		}
	}
	slices.SortStableFunc(all, compareAge)
	for len(all) > maxGaps {
		from, into := all.joinable()
		all[into].cover(all[from])
		all = slices.Delete(all, from, from+1)
	}
	return append(all, joinClosest(collected)...)
}

// cover extends the range and the causes of g by those of another gap.
func (g *Gap) cover(other Gap) {
	if bytes.Compare(other.Start, g.Start) < 0 {
		g.Start = other.Start
	}
	if len(other.End) == 0 || len(g.End) > 0 && bytes.Compare(other.End, g.End) > 0 {
		g.End = other.End
	}
	g.Cause |= other.Cause
}

// joinable returns the oldest two gaps with the same cause. If an old deletion of a range were joined to a
// later bulk load, it would seem to follow a backup that has seen it, and `backup --since` would refuse.
func (l List) joinable() (older, newer int) {
	for newer := range l {
		if older := slices.IndexFunc(l[:newer], func(g Gap) bool { return g.Cause == l[newer].Cause }); older >= 0 {
			return older, newer
		}
	}
	return 0, 1
}

// Replace returns the gaps of a replica with the range [start, end) after a snapshot at an index, which has
// brought the gaps sent. If the sender is of an earlier release, the replica keeps those that it knows.
func (l List) Replace(sent List, start, end []byte, index uint64) List {
	if len(sent) != 1 || sent[0].Index != unsent.Index {
		return sent
	}
	return l.Within(start, end).Add(Gap{Start: start, End: end, Cause: Unrecorded, Index: index})
}

// compareAge orders the oldest gap first. Those without a timestamp are the newest.
func compareAge(a, b Gap) int {
	return slices.Compare([]uint64{a.Timestamp - 1, a.Index}, []uint64{b.Timestamp - 1, b.Index})
}

// Within returns the parts of the gaps that lie in [start, end).
func (l List) Within(start, end []byte) (parts List) {
	for _, g := range l {
		if bytes.Compare(g.Start, start) < 0 {
			g.Start = start
		}
		if len(g.End) == 0 || len(end) > 0 && bytes.Compare(end, g.End) < 0 {
			g.End = end
		}
		if len(g.End) == 0 || bytes.Compare(g.Start, g.End) < 0 {
			parts = append(parts, g)
		}
	}
	return parts
}

// After returns the gaps that a snapshot at a timestamp may not reflect. No snapshot is below the safe point,
// so each reflects the Collected gaps.
func (l List) After(ts uint64) List {
	return slices.DeleteFunc(slices.Clone(l), func(g Gap) bool {
		return g.Timestamp != 0 && g.Timestamp <= ts || isCollected(g)
	})
}

// Inherited returns the gaps for another region, in whose log their indexes have no meaning.
func (l List) Inherited() List {
	l = slices.Clone(l)
	for i := range l {
		l[i].Index = 0
	}
	return l
}

// Unstamped reports whether a gap has no timestamp, and returns the greatest index of such gaps.
func (l List) Unstamped() (index uint64, ok bool) {
	for _, g := range l {
		if g.Timestamp == 0 {
			index, ok = max(index, g.Index), true
		}
	}
	return index, ok
}

// Stamp returns the list in which the gaps up to an index have a timestamp, unless they had one before.
func (l List) Stamp(index, ts uint64) List {
	l = slices.Clone(l)
	for i := range l {
		if g := &l[i]; g.Timestamp == 0 && g.Index <= index {
			g.Timestamp, g.Index = ts, 0
		}
	}
	return l
}
