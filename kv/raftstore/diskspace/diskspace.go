// Package diskspace (internal) decides what may still be written to a store's disk.
//
// A store with a full disk can neither delete nor compact, so it could never free space. Therefore a part of
// the disk is kept in reserve. The less of the reserve is left, the fewer writes are accepted:
//
//	left of the reserve    accepted
//	all of it              everything
//	less                   No writes that add data, and no ingests. But followers accept data: other stores may
//	                       have room for it.
//	two fifths             Followers accept only deletes, and what their region needs to continue.
//	a fifth                A placeholder file occupies it. It is removed when a log or a flush finds no space.
//
// Snapshots are always accepted if they are small in comparison with the space that is left. Urgent writes
// may use more, also beyond the store's configured capacity: those that free more than they take, and those
// without which a region has no quorum. Otherwise a store that has used up its reserve would stay full.
//
// Data is accepted again when the reserve and a fifth more have been free for some seconds (Gauge).
//
// The store measures its disk several times a second, and more often while it accepts data on little space.
// What its clients write between two measurements must be less than the distance between two limits. A
// follower that catches up writes much faster, so it counts the bytes that it accepts (Budget.Following).
package diskspace

import (
	"math"

	"github.com/pingcap/kvproto/pkg/disk_usage"
)

// Budget is the state of a disk. The zero value is that of a disk without a limit.
type Budget struct {
	// Left is the free space, including the placeholder.
	Left uint64
	// Pending is the size of what flushes and compactions will write before they free the space of their input.
	Pending uint64
	// Flushes is the part of Pending that cannot be postponed: the store stops if it finds no space.
	Flushes uint64
	// Beyond is the free space of the disk beyond the store's configured capacity.
	Beyond uint64
	// Reserve is the size of the part of the disk that is kept in reserve; 0 means that nothing is rejected.
	Reserve uint64
}

// Placeholder returns the size of the file that occupies a part of the reserve, so that no other file uses
// it.
func (b Budget) Placeholder() uint64 { return b.Reserve / 5 }

// above returns how much can be written until the disk has only floor bytes left.
func (b Budget) above(floor uint64) uint64 {
	if b.Reserve == 0 {
		return math.MaxUint64
	}
	return less(b.Left, floor)
}

// Data returns how much data may be added.
func (b Budget) Data() uint64 { return b.above(b.Pending + b.Reserve) }

// Snapshots returns how large a snapshot may be. On a full disk this is a small part of the space that is
// left, so that small snapshots come first and free space for larger ones.
func (b Budget) Snapshots() uint64 { return max(b.Data(), b.above(0)/8) }

// Small is the size of a write that counts as taking no space, such as the snapshot of an empty region.
const Small = 64 << 10

// Urgent returns how much an urgent write may take: half of the space that flushes and the placeholder leave.
// A Small one may also use that space.
func (b Budget) Urgent() uint64 {
	b.Left += b.Beyond
	return max(b.above(b.Flushes+b.Placeholder()), min(b.Left, 2*Small)) / 2
}

// Plenty is the space that no store fills between two measurements.
const Plenty = 512 << 20

// Following returns how much followers may write until the disk is full.
func (b Budget) Following() uint64 {
	b.Left += b.Beyond
	return b.above(b.Flushes + 2*b.Placeholder())
}

// Entries returns the size of the entries that a follower with a full disk may accept because its region
// needs them. Each byte is written several times: to the logs of both engines, and to their tables.
func (b Budget) Entries() uint64 {
	b.Left += b.Beyond
	return b.above(b.Flushes) / 32
}

// roomyLooks is the number of consecutive measurements that must find enough room before a disk is normal
// again.
const roomyLooks = 20

// Gauge derives a disk's usage from consecutive measurements. Flushes and compactions use and free space all
// the time, on a small disk more than any reserve. With a margin in bytes alone, the usage would change with
// each of them. So a full disk is normal again only if it has had enough room for some time. The zero value
// is the gauge of a disk with room.
type Gauge struct {
	usage disk_usage.DiskUsage
	roomy int
}

// Look returns the usage after the next regular measurement.
func (g *Gauge) Look(b Budget) disk_usage.DiskUsage {
	g.roomy++
	return g.Glance(b)
}

// Glance is Look for a measurement between two regular ones. It does not count as time with enough room.
func (g *Gauge) Glance(b Budget) disk_usage.DiskUsage {
	if b.above(b.Pending+b.Reserve+b.Placeholder()) == 0 {
		g.roomy = 0
	}
	switch {
	case b.above(b.Flushes+2*b.Placeholder()) == 0:
		g.usage = disk_usage.DiskUsage_AlreadyFull
	case b.Data() == 0, g.usage != disk_usage.DiskUsage_Normal && g.roomy < roomyLooks && b.Reserve > 0:
		g.usage = disk_usage.DiskUsage_AlmostFull
	default:
		g.usage = disk_usage.DiskUsage_Normal
	}
	return g.usage
}

func less(a, b uint64) uint64 { return a - min(a, b) }
