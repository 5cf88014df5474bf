package space

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/raftstore/diskspace"
)

// fakeDisk is a disk with space for data and for the placeholder.
type fakeDisk struct{ capacity, data, held uint64 }

func (d *fakeDisk) Size() (capacity, free uint64, err error) {
	return d.capacity, d.capacity - d.data - d.held, nil
}
func (d *fakeDisk) Held() uint64            { return d.held }
func (d *fakeDisk) Hold(bytes uint64) error { d.held = bytes; return nil }

const mib = 1 << 20

func TestUsage(t *testing.T) {
	const normal, almost, already = disk_usage.DiskUsage_Normal, disk_usage.DiskUsage_AlmostFull,
		disk_usage.DiskUsage_AlreadyFull
	for _, c := range []struct {
		name                   string
		reserve, capacity      uint64 // MiB, like all the others
		data, held, own, limit uint64
		available              uint64
		usage                  disk_usage.DiskUsage
	}{
		{name: "empty", reserve: 1000, capacity: 20_000, held: 200, available: 19_000},
		{name: "data may fill all but the reserve", reserve: 1000, capacity: 20_000, held: 200, data: 18_999, available: 1},
		{name: "the reserve begins", reserve: 1000, capacity: 20_000, held: 200, data: 19_000, usage: almost},
		{name: "the placeholder is a part of it", reserve: 1000, capacity: 20_000, data: 19_000, usage: almost},
		{
			name: "as much as the placeholder is left beside it", reserve: 1000, capacity: 20_000, held: 200, data: 19_600,
			usage: already,
		},
		{name: "full", reserve: 1000, capacity: 20_000, data: 20_000, usage: already},
		{name: "of a small disk a tenth", reserve: 1000, capacity: 2000, held: 40, data: 1799, available: 1},
		{name: "of a small disk a tenth, full", reserve: 1000, capacity: 2000, held: 40, data: 1800, usage: almost},
		{name: "no reserve", capacity: 2000, data: 2000, usage: normal},
		{name: "a limit, not reached", reserve: 1000, capacity: 20_000, held: 100, own: 899, limit: 1000, available: 1},
		{name: "a limit, reached", reserve: 1000, capacity: 20_000, held: 100, own: 900, limit: 1000, usage: almost},
		{
			name: "a limit below the placeholder", reserve: 1000, capacity: 20_000, held: 200, own: 899, limit: 1000,
			available: 1,
		},
		{
			name: "a limit below the placeholder, reached", reserve: 1000, capacity: 20_000, held: 200, own: 1000, limit: 1000,
			usage: already,
		},
		{name: "a disk that does not report its size", reserve: 1000, usage: normal},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := New(&fakeDisk{c.capacity * mib, c.data * mib, c.held * mib}, c.reserve*mib, zap.NewNop())
			s, err := r.Look(Use{Used: c.own * mib, Limit: c.limit * mib})
			require.NoError(t, err)
			require.Equal(t, c.usage, new(diskspace.Gauge).Look(s.Budget))
			require.Equal(t, c.available, s.Available/mib)
		})
	}
}

// The placeholder is removed once, when there is no other space, and created again when there is enough.
func TestPlaceholder(t *testing.T) {
	d := &fakeDisk{capacity: 20_000 * mib}
	r := New(d, 1000*mib, zap.NewNop())
	r.Keep(Use{Used: 19_000 * mib})
	require.Equal(t, uint64(200*mib), d.held)
	r.Begin()
	require.Equal(t, uint64(200*mib), d.held, "there is room to start")

	d.data = 19_800 * mib
	require.True(t, r.MakeRoom())
	require.Zero(t, d.held)
	require.True(t, r.MakeRoom(), "of two writes that fail at once the second finds the room of the first")
	r.Keep(Use{Used: 19_000 * mib})
	require.Zero(t, d.held, "what is left is needed")
	d.data = 20_000 * mib
	require.False(t, r.MakeRoom())

	d.data = 18_000 * mib
	r.Keep(Use{Used: 19_000 * mib})
	require.Equal(t, uint64(200*mib), d.held)
	d.data = 19_700 * mib
	r.Begin()
	require.Zero(t, d.held, "the start uses it up")
}

// The placeholder of a store with little data is small. It grows with the data, and does not follow every
// change.
func TestPlaceholderFollowsTheData(t *testing.T) {
	d := &fakeDisk{capacity: 20_000 * mib}
	r := New(d, 1000*mib, zap.NewNop())
	for _, c := range []struct{ used, held uint64 }{
		{0, 16}, {16, 16}, {17, 32}, {16, 32}, {100, 128}, {150, 200}, {5000, 200}, {100, 200}, {50, 64}, {0, 16},
	} {
		r.Keep(Use{Used: c.used * mib})
		require.Equal(t, c.held, d.held/mib, "with %d MiB", c.used)
	}
}

// sparseDisk allocates no blocks for the placeholder, as ZFS does.
type sparseDisk struct {
	fakeDisk
	holds int
}

func (d *sparseDisk) Hold(bytes uint64) error {
	d.holds++
	return d.fakeDisk.Hold(min(bytes, 512))
}

func TestNoPlaceholderWithoutBlocks(t *testing.T) {
	d := &sparseDisk{fakeDisk: fakeDisk{capacity: 20_000 * mib}}
	r := New(d, 1000*mib, zap.NewNop())
	for range 3 {
		r.Keep(Use{Used: 19_000 * mib})
	}
	require.Zero(t, d.held, "it would be no reserve")
	require.Equal(t, 2, d.holds, "made and removed once")
}

// The placeholder allocates real disk blocks, or none at all.
func TestPlaceholderIsSpace(t *testing.T) {
	d := Dir(t.TempDir())
	require.Zero(t, d.Held())
	if err := d.Hold(3 * mib); err != nil {
		require.Zero(t, d.Held())
		t.Skipf("this file system cannot allocate blocks: %v", err)
	}
	require.Equal(t, uint64(3*mib), d.Held())
	require.NoError(t, d.Hold(mib))
	require.Equal(t, uint64(mib), d.Held())
	require.NoError(t, d.Hold(0))
	require.Zero(t, d.Held())
}

// Data cannot use the space that flushes and compactions will need. If the store has a limit, they can use
// the disk beyond it.
func TestPendingWorkNeedsRoom(t *testing.T) {
	for _, c := range []struct {
		own, limit, pending, available uint64
	}{
		{pending: 0, available: 8000},
		{pending: 3000, available: 5000},
		{pending: 9000, available: 0},
		{limit: 5000, own: 1000, pending: 3000, available: 3500},
		{limit: 5000, own: 1000, pending: 6000, available: 2500},
	} {
		r := New(&fakeDisk{capacity: 20_000 * mib, data: 11_000 * mib}, 1000*mib, zap.NewNop())
		s, err := r.Look(Use{Used: c.own * mib, Limit: c.limit * mib, Pending: c.pending * mib})
		require.NoError(t, err)
		require.Equal(t, c.available, s.Available/mib, "%+v", c)
	}
}

// While a compaction writes, its tables do not count as the store's data yet. Nevertheless a store with a
// limit accepts no more data than before: there is room for it when the compaction is done.
func TestCompactionsUnderALimit(t *testing.T) {
	const own, limit, others, input = 3000, 5000, 13_000, 2500
	for written := uint64(0); written <= input; written += 500 {
		r := New(&fakeDisk{capacity: 20_000 * mib, data: (others + own + written) * mib}, 1000*mib, zap.NewNop())
		s, err := r.Look(Use{Used: own * mib, Limit: limit * mib, Pending: (input - written) * mib})
		require.NoError(t, err)
		require.Equal(t, uint64(1000), s.Available/mib, "%d MiB are written", written)
	}
}

// Compactions leave space for flushes, and the placeholder's share.
func TestCompactionsLeaveRoom(t *testing.T) {
	d := &fakeDisk{capacity: 20_000 * mib, data: 19_600 * mib}
	r := New(d, 1000*mib, zap.NewNop())
	require.True(t, r.MayCompact(199*mib))
	require.False(t, r.MayCompact(200*mib))
	require.True(t, New(d, 0, zap.NewNop()).MayCompact(1000*mib), "without a reserve")
}

// Compactions that free space may use the reserve, also half of the placeholder.
func TestReclaimingUsesTheReserve(t *testing.T) {
	r := New(&fakeDisk{capacity: 20_000 * mib, data: 19_800 * mib, held: 200 * mib}, 1000*mib, zap.NewNop())
	require.False(t, r.MayCompact(0))
	require.True(t, r.MayReclaim(99*mib))
	require.False(t, r.MayReclaim(100*mib))
}

// A store beyond its configured capacity has a placeholder that suits this capacity, and room for urgent
// writes.
func TestStoreBeyondItsCapacity(t *testing.T) {
	d := &fakeDisk{capacity: 20_000 * mib, data: 19_000 * mib}
	r, use := New(d, 1000*mib, zap.NewNop()), Use{Used: 230 * mib, Limit: 200 * mib, Flushes: 16 * mib}
	r.Keep(use)
	require.Equal(t, uint64(4*mib), d.held)
	s, err := r.Look(use)
	require.NoError(t, err)
	require.Equal(t, diskspace.Budget{Beyond: 1000 * mib, Reserve: 20 * mib}, s.Budget)
	require.Zero(t, s.Snapshots())
	require.Equal(t, uint64(498*mib), s.Urgent())
}
