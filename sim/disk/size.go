package disk

import (
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// size limits the size of a disk. Its usage is computed from the stored data, so a store that frees space
// recovers.
type size struct {
	// Size is the disk's capacity in bytes, or 0 without a limit. Reserve is the part that is kept in reserve.
	Size, Reserve uint64
	Gauge         diskspace.Gauge
	// Usage is the last usage that was reported to the store.
	Usage disk_usage.DiskUsage
}

// Used returns the size of everything on the disk.
func (d *Disk) Used() (bytes uint64) {
	for cf := range engine.NumCFs {
		for _, db := range []engine.Engine{d.Log, d.State} {
			n, _ := db.ApproximateSize(cf, nil, nil) // a failed engine counts as empty: its store ends
			bytes += n
		}
	}
	return bytes + d.Dir.Used()
}

// Budget returns what the store may still write.
func (d *Disk) Budget() diskspace.Budget {
	if d.Size == 0 {
		return diskspace.Budget{}
	}
	return diskspace.Budget{Left: d.Size - min(d.Size, d.Used()), Reserve: d.Reserve}
}

// Stats reports the disk's figures like a store with a reserve.
func (d *Disk) Stats(stats *pdpb.StoreStats) {
	stats.Capacity, stats.Available = 100<<30, 90<<30
	if d.Usage != disk_usage.DiskUsage_Normal {
		stats.Available = 0
	}
}
