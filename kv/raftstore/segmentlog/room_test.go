package segmentlog

import (
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// The log of an empty store is small. A log with more data uses at most three times as much as it needs, and
// a constant. With the default size of segments, the constant is 72 MiB.
func TestDiskUse(t *testing.T) {
	const segment = 1 << 20
	l, err := Open(Options{Dir: "log", FS: vfs.NewMemFS(), SegmentBytes: segment})
	require.NoError(t, err)
	require.NoError(t, l.PutRecord([]byte("key"), []byte("value")))
	require.LessOrEqual(t, l.Metrics().DiskBytes, uint64(segment/8))

	rng, next, first := rand.New(rand.NewPCG(1, 1)), [20]uint64{}, [20]uint64{}
	data := make([]byte, 6000)
	for i := range 4000 {
		r := min(rng.IntN(20), rng.IntN(20))
		next[r]++
		u := logstore.Update{
			RegionID: uint64(r + 1), Entries: []eraftpb.Entry{{Term: 1, Index: next[r], Data: data}}, Sync: i%8 == 0,
		}
		if keep := uint64(1 + i/100); next[r]-first[r] > 2*keep {
			first[r] = next[r] - keep
			u.CompactTo = first[r]
		}
		require.NoError(t, l.Write([]logstore.Update{u}))
		m := l.Metrics()
		require.LessOrEqual(t, m.DiskBytes, segment*9/4+3*m.LiveBytes, "write %d", i)
	}
	for r := range next {
		require.NoError(t, l.Write([]logstore.Update{{RegionID: uint64(r + 1), Destroy: true, Sync: true}}))
	}
	for range 2 { // the first batch still names the old segments
		require.NoError(t, l.PutRecord([]byte("key"), []byte("value")))
	}
	require.LessOrEqual(t, l.Metrics().DiskBytes, uint64(segment*9/4))
	require.NoError(t, l.Close())
}

// smallDisk is a disk with a capacity.
type smallDisk struct {
	*vfs.MemFS
	capacity uint64
}

func (d *smallDisk) Open(name string) (File, error) {
	f, err := d.MemFS.Open(name)
	return smallFile{f, d}, err
}

type smallFile struct {
	File
	disk *smallDisk
}

func (f smallFile) WriteAt(b []byte, at int64) (int, error) {
	size, err := f.Size()
	if err == nil && max(size, at+int64(len(b)))-size+int64(f.disk.Used()) > int64(f.disk.capacity) {
		err = syscall.ENOSPC
	}
	if err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, at)
}

// On a full disk, the log asks for space. With a little of it, the store can delete entries, and then
// continues.
func TestFullDisk(t *testing.T) {
	disk := &smallDisk{vfs.NewMemFS(), 300 << 10}
	asked := 0
	opts := small(disk)
	opts.MakeRoom = func() bool {
		asked++
		disk.capacity += 8 << 10
		return true
	}
	l, err := Open(opts)
	require.NoError(t, err)
	i := uint64(0)
	for asked == 0 {
		i++
		require.NoError(t, l.Write(entry(i, true)))
	}
	require.Greater(t, i, uint64(100))
	require.NoError(t, l.Write([]logstore.Update{{RegionID: 1, CompactTo: i, Sync: true}}))
	asked = 0
	for range 1000 {
		i++
		u := entry(i, true)
		u[0].CompactTo = i - 1
		require.NoError(t, l.Write(u))
	}
	require.Zero(t, asked)

	// Without any space the write fails, and the log is as it was.
	opts.MakeRoom = nil
	require.NoError(t, l.Close())
	disk.capacity = disk.Used()
	l, err = Open(opts)
	require.NoError(t, err)
	for err == nil {
		i++
		err = l.Write(entry(i, true))
	}
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Error(t, l.Close())
	disk.capacity *= 2
	l, err = Open(opts)
	require.NoError(t, err)
	got, err := l.Entries(1, i-1, i, 0)
	require.NoError(t, err)
	require.Len(t, got, 1)
	require.NoError(t, l.Close())
}

// A segment for which a writer waits is as small as the writer needs, and has room for its batch.
func TestUnfinishedSegment(t *testing.T) {
	l, err := Open(Options{Dir: "log", FS: vfs.NewMemFS()})
	require.NoError(t, err)
	for _, c := range []struct{ needed, size int64 }{
		{0, 8 * zeroPiece}, {1, zeroPiece}, {zeroPiece + 1, 2 * zeroPiece}, {9 * zeroPiece, 8 * zeroPiece},
	} {
		var enough atomic.Int64
		enough.Store(c.needed)
		seg, err := l.segments.create(8*zeroPiece, true, &enough)
		require.NoError(t, err)
		require.Equal(t, c.size, seg.size)
		size, err := seg.file.Size()
		require.NoError(t, err)
		require.Equal(t, c.size, size)
	}
	require.NoError(t, l.Close())
}

// Large batches are written once, without zeros before them. Small ones get their zeros again. A power cut
// loses none of them.
func TestNoZerosForLargeBatches(t *testing.T) {
	fs := vfs.NewMemFS()
	opts := Options{Dir: "log", FS: fs, SegmentBytes: 4 << 20, InCaller: true}
	l, err := Open(opts)
	require.NoError(t, err)
	last, largeBatch := uint64(0), int(l.segments.largeBatch())
	// fill writes entries until a segment begins, and reports whether its file has the full length.
	fill := func(size int) bool {
		for before := len(l.segments.live); len(l.segments.live) == before; {
			last++
			entries := []eraftpb.Entry{{Term: 1, Index: last, Data: make([]byte, size)}}
			require.NoError(t, l.Write([]logstore.Update{{RegionID: 1, Entries: entries, Sync: true}}))
		}
		seg := l.segments.live[len(l.segments.live)-1]
		length, err := seg.file.Size()
		require.NoError(t, err)
		return length == seg.size
	}
	require.True(t, fill(largeBatch))
	require.False(t, fill(largeBatch))
	require.True(t, fill(largeBatch/8))
	fill(largeBatch)
	require.False(t, fill(largeBatch))

	fs.Crash(nil)
	l, err = Open(opts)
	require.NoError(t, err)
	entries, err := l.Entries(1, 1, last+1, 0)
	require.NoError(t, err)
	require.Len(t, entries, int(last))
	require.NoError(t, l.Close())
}
