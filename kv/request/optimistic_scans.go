package request

import (
	"slices"

	"github.com/shoal-kv/shoal/kv/keys"
)

// A short scan usually names a distant end, and stops at its limit of rows long before that. If it counted as
// a reader of its whole range (T7), it would wait for nearly every commit, and nearly every later commit
// would have to ask the scheduler. So it is optimistic: it only notes the keys of the writers that it may
// have to see, and compares them afterwards with the part that it has read. If none lies there, it counts as
// a reader of that part (scannedRanges). Otherwise it runs again as a reader of its whole range, and waits.
//
// A scan of the present has no version that would hide later commits. It also notes the keys of all writes
// that are proposed while it runs, and gives up instead of running again (T37).

// maxPassed limits the writes that a scan notes. If there are more, the scan assumes that one of them has
// changed its rows.
const maxPassed = 1024

// optimistic reports whether a task is a scan that does not wait for writers.
func (t *Task) optimistic() bool {
	n := &t.needs
	return n.Present && len(n.Ranges) > 0 || n.FewRows && n.Isolated && n.Version < keys.MaxTimestamp && !t.continued
}

// beginOptimistic is order for an optimistic scan.
func (k *leaderMemory) beginOptimistic(t *Task) {
	k.optimisticScans[t] = struct{}{}
	for w := range k.writers { // order-free: the order of a scan's list has no effect
		t.passWriter(w)
	}
}

// showWriter reports a writer that has just registered to the optimistic scans.
func (k *leaderMemory) showWriter(w *Task) {
	for scan := range k.optimisticScans { // order-free: each scan has its own list
		scan.passWriter(w)
	}
}

// showWrite reports a write to the scans of the present, before it is proposed.
func (k *leaderMemory) showWrite(w *Task) {
	for scan := range k.optimisticScans { // order-free: each scan has its own list
		if scan.needs.Present {
			scan.pass(w)
		}
	}
}

func (t *Task) passWriter(w *Task) {
	if w.order.least <= t.needs.Version {
		t.pass(w)
	}
}

func (t *Task) pass(w *Task) {
	written := w.needs.Latches
	if len(t.order.passed) < maxPassed && w.Target.RegionID == t.Target.RegionID &&
		t.needs.Ranges[0].containsAny(written) {
		t.order.passed = append(t.order.passed, written)
	}
}

// endOptimistic follows the execution of an optimistic scan. It replaces the result if the scan may have
// missed a write.
func (k *leaderMemory) endOptimistic(t *Task) {
	passed, r := t.order.passed, &t.Result
	if t.read.err != nil || r.Next != nil {
		return
	}
	read := t.needs.Ranges[0].upTo(r.LastKey)
	switch {
	case len(passed) < maxPassed && !slices.ContainsFunc(passed, read.containsAny):
		k.noteScanned(t, read)
	case t.needs.Present:
		*r = Result{Response: t.needs.GiveUp()}
	default:
		*r = Result{Next: t.command}
	}
}

// upTo returns the part of the range that a scan has read if it has stopped at the key last. If last is nil,
// it returns the whole range.
func (r KeyRange) upTo(last []byte) KeyRange {
	switch {
	case last == nil:
	case r.Reverse:
		r.Start = last
	default:
		r.End = append(slices.Clip(last), 0)
	}
	return r
}

// scannedRanges has the parts that the latest optimistic scans have read. When a newer entry overwrites a
// scan's entry in the ring, that scan counts as a reader of all keys. That seldom delays a writer, because by
// then most writers have a newer timestamp than the scan.
type scannedRanges struct {
	ring [256]scanned
	next int
	// newest has the greatest version and the greatest mark in the ring.
	newest scanned
}

// scanned is a range with the version at which it was read, or with the mark of a read of the present.
type scanned struct {
	KeyRange
	version, mark uint64
}

func (s *scanned) raise(by *scanned) {
	s.version, s.mark = max(s.version, by.version), max(s.mark, by.mark)
}

func (k *leaderMemory) noteScanned(t *Task, read KeyRange) {
	r := &k.scanned
	slot := &r.ring[r.next]
	r.next = (r.next + 1) % len(r.ring)
	k.reads.wide, k.marks.wide = max(k.reads.wide, slot.version), max(k.marks.wide, slot.mark)
	*slot = scanned{KeyRange: read, version: t.needs.Version}
	if t.needs.Present {
		slot.version, slot.mark = 0, k.marks.next()
	}
	r.newest.raise(slot)
}

// scannedOf returns the greatest version and mark of the ranges that contain a key of a writer. It may ignore
// those that do not affect the writer.
func (k *leaderMemory) scannedOf(w *Task) (found scanned) {
	affects := func(s *scanned) bool { return s.version >= w.order.least || s.mark > k.marks.answered }
	r := &k.scanned
	if !affects(&r.newest) || len(w.needs.Latches) > FewKeys {
		return r.newest
	}
	for i := range r.ring {
		if s := &r.ring[i]; affects(s) && s.containsAny(w.needs.Latches) {
			found.raise(s)
		}
	}
	return found
}
