package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/node/space"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// spaceTick is the interval between two checks of the disk's free space. The reserve must be several times as
// large as what a fast disk can write in this time.
const spaceTick = 250 * time.Millisecond

// spaceGlance is that interval while a store accepts data although little space is left. Its clients would
// otherwise fill a small reserve between two checks.
const spaceGlance = 25 * time.Millisecond

// diskSpace keeps the reserve of the store's disk, and reports to the store how full the disk is.
type diskSpace struct {
	reserve *space.Reserve
	engines *engines
	// capacity returns the present value of raftstore.capacity.
	capacity func() uint64
	logger   *zap.Logger

	usage atomic.Int32 // the disk_usage.DiskUsage that the store received last
	// flushes is what the engines' flushes will write.
	flushes atomic.Uint64
	// urgent is the space for writes that free more than they take.
	urgent atomic.Uint64
}

// newDiskSpace reserves nothing for engines in memory and for the caller's engines.
func newDiskSpace(e *engines, capacity func() uint64) *diskSpace {
	size := uint64(0)
	if e.onDisk() {
		size = uint64(e.cfg.Storage.ReserveSpace)
	}
	reserve := space.New(space.Dir(e.cfg.Storage.DataDir), size, e.logger)
	return &diskSpace{reserve: reserve, engines: e, capacity: capacity, logger: e.logger}
}

// look returns the state of the store's disk, and what the store takes of it.
func (d *diskSpace) look() (space.State, space.Use, error) {
	use := d.engines.use(d.capacity())
	d.flushes.Store(use.Flushes)
	s, err := d.reserve.Look(use)
	return s, use, err
}

// addStats adds the disk's figures. The reserve does not count as available space.
func (d *diskSpace) addStats(s *pdpb.StoreStats) {
	state, use, _ := d.look() // a disk that does not answer is reported without figures
	s.Capacity, s.UsedSize = state.Capacity, use.Used
	s.Available = min(state.Available, state.Capacity-min(state.Capacity, use.Used))
	// A store accepts data again only when more than its reserve is free. Until then the scheduler must treat it
	// as full, or it would leave the leaders there, and their regions would reject all writes.
	if disk_usage.DiskUsage(d.usage.Load()) != disk_usage.DiskUsage_Normal {
		s.Available = 0
	}
}

// sharedDisk identifies the disk whose free space limits the store. It returns 0 if the store's configured
// capacity is the limit, because no other store takes from that.
func (d *diskSpace) sharedDisk() uint64 {
	if state, _, err := d.look(); err != nil || state.Beyond > 0 {
		return 0
	}
	return space.Dir(d.engines.cfg.Storage.DataDir).ID()
}

// watch reports the disk's usage to the store until ctx ends.
func (d *diskSpace) watch(ctx context.Context, store *raftstore.Store) {
	if !d.reserve.On() {
		return
	}
	ticker := time.NewTicker(spaceTick)
	defer ticker.Stop()
	var gauge diskspace.Gauge
	for look := gauge.Look; ; {
		var glance <-chan time.Time
		if d.check(store, look) {
			glance = time.After(spaceGlance)
		}
		select {
		case <-ticker.C:
			look = gauge.Look
		case <-glance:
			look = gauge.Glance
		case <-ctx.Done():
			return
		}
	}
}

// check measures the disk, and reports its usage to the store. It reports whether the next check is urgent.
func (d *diskSpace) check(store *raftstore.Store, judge func(diskspace.Budget) disk_usage.DiskUsage) (soon bool) {
	s, use, err := d.look()
	if err != nil {
		return false
	}
	d.reserve.Keep(use)
	for _, db := range d.engines.pebbles {
		db.SetRoomy(s.Available > max(use.Used, diskspace.Plenty))
	}
	usage := judge(s.Budget)
	store.SetDisk(usage, s.Budget)
	d.urgent.Store(s.Urgent())
	if d.usage.Swap(int32(usage)) != int32(usage) {
		d.engines.setFull(usage != disk_usage.DiskUsage_Normal)
		d.logUsage(usage, s.Free)
	}
	return usage == disk_usage.DiskUsage_Normal && s.Following() < diskspace.Plenty
}

func (d *diskSpace) logUsage(usage disk_usage.DiskUsage, left uint64) {
	free := zap.String("free", units.BytesSize(float64(left)))
	switch usage {
	case disk_usage.DiskUsage_Normal:
		d.logger.Info("the disk has room again: the store takes writes", free)
	case disk_usage.DiskUsage_AlmostFull:
		d.logger.Error("the disk is almost full: the store refuses writes that add data, and serves reads and deletes. "+
			"Delete data, free space on the disk or start another store", free)
	case disk_usage.DiskUsage_AlreadyFull:
		d.logger.Error("the disk is full: the store serves reads and deletes from the last space that is kept in reserve. Free some soon", free)
	}
}
