package request

import (
	"github.com/shoal-kv/shoal/kv/request/latch"
)

// readVersions has the greatest versions at which keys were read. Readers of the newest data do not count:
// they read what is committed, and a write in progress is not.
//
// The obvious design has one version for the whole store. But under load that version is nearly always newer
// than a writer's own timestamp, so each commit would need a timestamp from the scheduler (T29). With a
// version for each latch, only a writer whose keys were read after it began needs one.
type readVersions struct {
	latches *latch.Table
	// bySlot is indexed by latch slot. wide is for readers of ranges or of many keys, and counts for all keys.
	// Short scans are an exception (optimistic_scans.go).
	bySlot []uint64
	wide   uint64
}

func newReadVersions(latches *latch.Table) readVersions {
	return readVersions{latches: latches, bySlot: make([]uint64, latches.Len())}
}

// note records that a task uses its keys as of a version.
func (r *readVersions) note(t *Task, version uint64) {
	if t.latches != nil {
		for _, slot := range t.latches.Slots() {
			r.bySlot[slot] = max(r.bySlot[slot], version)
		}
	}
	switch n := &t.needs; {
	case version == 0 || t.latches != nil && !n.Isolated:
	case len(n.Ranges) > 0 || len(n.Keys) == 0 || len(n.Keys) > FewKeys:
		r.wide = max(r.wide, version)
	default:
		for _, key := range n.Keys {
			slot := r.latches.Slot(key)
			r.bySlot[slot] = max(r.bySlot[slot], version)
		}
	}
}

// newest returns a version that is at least that of every reader of a task's latched keys.
func (r *readVersions) newest(t *Task) uint64 { return max(r.wide, greatestAt(r.bySlot, t)) }

// greatestAt returns the greatest of the timestamps in the slots of a task's latches.
func greatestAt(bySlot []uint64, t *Task) (ts uint64) {
	if t.latches != nil {
		for _, slot := range t.latches.Slots() {
			ts = max(ts, bySlot[slot])
		}
	}
	return ts
}
