package sim

import (
	"time"

	"github.com/pingcap/kvproto/pkg/disk_usage"

	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// lookEvery is the interval at which a store checks its disk. It is shorter than in kv/node, because the
// reserves are small compared with the amount of data written.
const lookEvery = 50 * time.Millisecond

// limitDisk sets the size of the store's disk so that its present usage is u, with a reserve of some bytes.
func (s *store) limitDisk(u disk_usage.DiskUsage, reserve uint64) {
	s.disk.Size, s.disk.Reserve = 0, reserve
	switch u {
	case disk_usage.DiskUsage_AlmostFull:
		s.disk.Size = s.disk.Used() + reserve*9/10
	case disk_usage.DiskUsage_AlreadyFull:
		s.disk.Size = s.disk.Used() + 2*diskspace.Budget{Reserve: reserve}.Placeholder()
	}
	s.lookAtDisk()
}

// lookAtDisk reports the disk usage to the store, periodically while the disk has a limit.
func (s *store) lookAtDisk() {
	if !s.p.Up() || s.st == nil {
		return
	}
	s.looks++
	look, b := s.looks, s.disk.Budget()
	s.disk.Usage = s.disk.Gauge.Look(b)
	s.st.SetDisk(s.disk.Usage, b)
	s.pump()
	if s.disk.Size > 0 {
		s.p.After(lookEvery, func() {
			if look == s.looks {
				s.lookAtDisk()
			}
		})
	}
}

// smallReserve is the reserve of a disk that a script or a damage makes full, in bytes.
const smallReserve = 256 << 10
