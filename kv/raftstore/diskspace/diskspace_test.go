package diskspace

import (
	"math"
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/stretchr/testify/require"
)

// The fuller the disk, the fewer writes are accepted: first no new data, then no data from other stores.
// Writes that a region needs to continue, or that free space, can always use a part of the remaining space.
func TestWhoMayWrite(t *testing.T) {
	const normal, almost, already = disk_usage.DiskUsage_Normal, disk_usage.DiskUsage_AlmostFull,
		disk_usage.DiskUsage_AlreadyFull
	for _, c := range []struct {
		left, pending            uint64
		usage                    disk_usage.DiskUsage
		data, snapshots, entries uint64
	}{
		{left: 5000, usage: normal, data: 4000, snapshots: 4000, entries: 156},
		{left: 1001, usage: normal, data: 1, snapshots: 125, entries: 31},
		{left: 1000, usage: almost, snapshots: 125, entries: 31},
		{left: 401, usage: almost, snapshots: 50, entries: 12},
		{left: 400, usage: already, snapshots: 50, entries: 12},
		{left: 80, usage: already, snapshots: 10, entries: 2},
		{left: 0, usage: already},
		{left: 5000, pending: 3999, usage: normal, data: 1, snapshots: 625, entries: 156},
		{left: 5000, pending: 4000, usage: almost, snapshots: 625, entries: 156},
		{left: 401, pending: 400, usage: almost, snapshots: 50, entries: 12},
	} {
		b := Budget{Left: c.left, Pending: c.pending, Reserve: 1000}
		require.Equal(t, c.usage, new(Gauge).Look(b), "%+v", c)
		require.Equal(t, []uint64{c.data, c.snapshots, c.entries}, []uint64{b.Data(), b.Snapshots(), b.Entries()}, "%+v", c)
	}
	var unlimited Budget
	require.Equal(t, normal, (&Gauge{usage: almost}).Look(unlimited))
	require.EqualValues(t, uint64(math.MaxUint64), unlimited.Data())
	require.EqualValues(t, uint64(math.MaxUint64), unlimited.Snapshots())
}

// A disk is normal again only when it has had ample room for some time. Otherwise each compaction on a small
// disk would change its usage twice.
func TestRoomMustLast(t *testing.T) {
	const normal, almost, already = disk_usage.DiskUsage_Normal, disk_usage.DiskUsage_AlmostFull,
		disk_usage.DiskUsage_AlreadyFull
	var g Gauge
	look := func(left, pending uint64) disk_usage.DiskUsage {
		return g.Look(Budget{Left: left, Pending: pending, Reserve: 1000})
	}
	require.Equal(t, normal, look(1001, 0))
	for range 3 { // compactions that follow one another
		require.Equal(t, almost, look(5000, 4000))
		for range roomyLooks - 1 {
			require.Equal(t, almost, look(5000, 0))
		}
	}
	require.Equal(t, normal, look(5000, 0))
	require.Equal(t, already, look(400, 0))
	for range 2 * roomyLooks {
		require.Equal(t, almost, look(1200, 0), "this is less than a fifth more than the reserve")
	}
	for range roomyLooks - 1 {
		require.Equal(t, almost, look(1201, 0))
	}
	require.Equal(t, normal, look(1201, 0))
	require.Equal(t, normal, look(1001, 0))
}

// Urgent writes leave space for flushes and for the placeholder, unless they are small. They may use the disk
// beyond the store's capacity.
func TestUrgentWrites(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ left, beyond, flushes, urgent, entries uint64 }{
		{left: 400 * mib, urgent: 100 * mib, entries: 400 * mib / 32},
		{left: 400 * mib, flushes: 80 * mib, urgent: 60 * mib, entries: 10 * mib},
		{left: 32 * mib, urgent: Small, entries: mib},
		{beyond: 3200 * mib, urgent: 1500 * mib, entries: 100 * mib},
		{},
	} {
		b := Budget{Left: c.left, Beyond: c.beyond, Flushes: c.flushes, Reserve: 1000 * mib}
		require.Equal(t, []uint64{c.urgent, c.entries}, []uint64{b.Urgent(), b.Entries()}, "%+v", c)
	}
}

// A follower stops accepting data while the data that it has accepted can still be flushed.
func TestFlushesNeedRoom(t *testing.T) {
	b := Budget{Left: 900, Pending: 500, Flushes: 499, Reserve: 1000}
	require.Equal(t, disk_usage.DiskUsage_AlmostFull, new(Gauge).Look(b))
	b.Flushes++
	var g Gauge
	require.Equal(t, disk_usage.DiskUsage_AlreadyFull, g.Glance(b))
	for range 2 * roomyLooks {
		require.Equal(t, disk_usage.DiskUsage_AlmostFull, g.Glance(Budget{Left: 5000, Reserve: 1000}), "no time has passed")
	}
}
