package snapfile

import (
	"math"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// The disk space for received snapshots. A snapshot is urgent if it is no larger than the data that it
// replaces, or if its region has no quorum without it. Urgent snapshots have more room than others: a full
// follower rejects the puts before a deletion, so only a snapshot can tell it that data was deleted.

// SetRoom sets the number of bytes of other stores' snapshots for which the disk has room from now on. Beyond
// that a reception ends with ErrNoSpace.
func (m *Manager) SetRoom(bytes uint64) { m.room.Store(bytes) }

// SetUrgentRoom is SetRoom for urgent snapshots.
func (m *Manager) SetUrgentRoom(bytes uint64) { m.urgent.Store(bytes) }

// SizeBy sets the function that estimates the size of the store's data in a region's range. It must be called
// before the first Receive.
func (m *Manager) SizeBy(stored func(*metapb.Region) (uint64, error)) { m.stored = stored }

// MakeRoomBy sets the function that frees space for the next attempt, after an urgent snapshot has found the
// disk full. It must be called before the first Receive.
func (m *Manager) MakeRoomBy(makeRoom func() bool) { m.makeRoom = makeRoom }

// Expect returns ErrNoSpace if the disk has no room for a snapshot. needed is set if the region has no quorum
// without it. The sender has estimated the size. An earlier build does not, and then the transfer may fail in
// the middle. The region's owner checks the rest of the description.
func (r *Receiver) Expect(s *eraftpb.Snapshot, needed bool) error {
	var about raft_serverpb.RaftSnapshotData
	described := about.Unmarshal(s.GetData()) == nil
	if r.urgent = math.MaxUint64; !needed {
		r.urgent = r.manager.frees(about.Region)
	}
	if described && about.FileSize > max(r.manager.room.Load(), min(r.urgent, r.manager.urgent.Load())) {
		return ErrNoSpace
	}
	return nil
}

// frees returns the size up to which a snapshot of a region takes no more space than it frees.
func (m *Manager) frees(region *metapb.Region) uint64 {
	if m.stored == nil || region == nil {
		return diskspace.Small
	}
	size, err := m.stored(region)
	if err != nil {
		return math.MaxUint64 // the data is damaged, and must be replaced
	}
	return size + diskspace.Small
}

// take subtracts n bytes from the room, or from that for urgent snapshots.
func (r *Receiver) take(n uint64) error {
	urgent := n <= r.urgent
	r.urgent -= min(n, r.urgent)
	if subtract(&r.manager.room, n) || urgent && subtract(&r.manager.urgent, n) {
		return nil
	}
	return ErrNoSpace
}

// subtract subtracts n from room, and reports whether it had that much.
func subtract(room *atomic.Uint64, n uint64) bool {
	for {
		left := room.Load()
		if left < n {
			return false
		}
		if left == math.MaxUint64 || room.CompareAndSwap(left, left-n) {
			return true
		}
	}
}

// failed handles the error of a write.
func (r *Receiver) failed(err error) {
	if files.IsFull(err) && r.urgent > 0 && r.manager.makeRoom != nil {
		r.manager.makeRoom()
	}
}
