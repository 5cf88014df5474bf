package raftstore

import (
	"github.com/pingcap/kvproto/pkg/disk_usage"

	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
)

// Full reports whether the store's disk has no room for more data.
func (r *Router) Full() bool { return r.diskFull.Load() }

// SetDisk sets how full the store's disk is, and how much may still be written to it. From AlmostFull on, the
// store accepts no writes that add data (package diskbudget). The scheduler learns of a change at once.
// SetDisk must be called several times a second.
func (s *Store) SetDisk(u disk_usage.DiskUsage, b diskspace.Budget) {
	s.opts.Disk.Snapshots.SetRoom(b.Snapshots())
	s.opts.Disk.Snapshots.SetUrgentRoom(b.Urgent())
	full := u != disk_usage.DiskUsage_Normal
	changed := s.Router.diskFull.Swap(full) != full
	limited := b.Following() < diskspace.Plenty
	if was := s.limited.Swap(limited); full || changed || limited || was { // otherwise no worker needs to wake
		workers := uint64(s.opts.RaftWorkers)
		s.all(machine.DiskUsage{
			Usage: u, Spare: b.Entries() / workers, Limited: limited, Room: b.Following() / workers,
			Pool: new(diskbudget.Pool),
		})
	}
	if !changed {
		return
	}
	select {
	case s.beat <- struct{}{}:
	default:
	}
}
