package segmentlog

import (
	"bytes"
	"math"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

const idleSegment = 1 << 20

// cutLog returns a log of several segments that was cut, except for the first kept entries of region 2.
func cutLog(t *testing.T, kept uint64) (*Log, Options) {
	opts := Options{Dir: "log", FS: vfs.NewMemFS(), SegmentBytes: idleSegment}
	l, err := Open(opts)
	require.NoError(t, err)
	require.NoError(t, l.PutRecord([]byte("key"), []byte("value")))
	add := func(region, entries uint64) {
		for i := range entries {
			e := eraftpb.Entry{Term: 1, Index: i + 1, Data: bytes.Repeat([]byte{byte(i)}, 4000)}
			require.NoError(t, l.Write([]logstore.Update{{RegionID: region, Entries: []eraftpb.Entry{e}, Sync: true}}))
		}
	}
	add(2, kept)
	add(1, 1500)
	require.NoError(t, l.Write([]logstore.Update{{RegionID: 1, CompactTo: 1501}}))
	require.Greater(t, l.Metrics().DiskBytes, uint64(5*idleSegment))
	return l, opts
}

func requireKept(t *testing.T, l *Log, opts Options, kept uint64) {
	require.NoError(t, l.Close())
	l, err := Open(opts)
	require.NoError(t, err)
	value, err := l.Record([]byte("key"))
	require.NoError(t, err)
	require.Equal(t, "value", string(value))
	entries, err := l.Entries(2, 1, kept+1, math.MaxUint64)
	require.NoError(t, err)
	require.Len(t, entries, int(kept))
	for i := range entries {
		require.Equal(t, bytes.Repeat([]byte{byte(i)}, 4000), entries[i].Data)
	}
	require.NoError(t, l.Close())
}

// A log that is compacted and then left alone frees its segments, and then writes no more.
func TestIdleLogFreesSegments(t *testing.T) {
	l, opts := cutLog(t, 20)
	before := l.Metrics()
	require.NoError(t, l.Collect(0, nil))
	require.Equal(t, before, l.Metrics(), "writes may follow, which collect without a sync of their own")
	require.NoError(t, l.Collect(0, nil))
	m := l.Metrics()
	require.LessOrEqual(t, m.DiskBytes, idleSegment*9/4+3*m.LiveBytes)
	require.NoError(t, l.Collect(0, nil))
	require.Equal(t, m, l.Metrics())
	requireKept(t, l, opts, 20)
}

// On a full disk the log shrinks to a few small segments, if the disk has room for the data that must move.
func TestLogShrinksOnAFullDisk(t *testing.T) {
	l, opts := cutLog(t, 5)
	l.SetFull(true)
	written := l.Metrics().WrittenBytes
	require.NoError(t, l.Collect(10_000, nil))
	require.Equal(t, written, l.Metrics().WrittenBytes)
	require.NoError(t, l.Collect(30_000, nil))
	m := l.Metrics()
	require.LessOrEqual(t, m.DiskBytes, 2*m.LiveBytes+4*idleSegment/smallestPart)
	require.NoError(t, l.Collect(30_000, nil))
	require.Equal(t, m, l.Metrics())
	l.SetFull(false)
	require.NoError(t, l.Sync())
	require.Equal(t, m.NextBytes, l.Metrics().NextBytes, "the segments grow again only with writes")
	requireKept(t, l, opts, 5)
}

// After Retire no file has a removed entry, whether the log is idle or busy. The other entries stay.
func TestRetiredSegmentsAreReplaced(t *testing.T) {
	for _, busy := range []bool{false, true} {
		opts := inCaller(vfs.NewMemFS())
		l, err := Open(opts)
		require.NoError(t, err)
		require.NoError(t, l.PutRecord([]byte("key"), []byte("value")))
		add := func(region, i uint64, data []byte) {
			entries := []eraftpb.Entry{{Term: 1, Index: i + 1, Data: data}}
			require.NoError(t, l.Write([]logstore.Update{{RegionID: region, Entries: entries, Sync: true}}))
		}
		const kept = 10
		for i := range uint64(kept) {
			add(2, i, bytes.Repeat([]byte{byte(i)}, 4000))
			add(1, i, bytes.Repeat(mark, 1000))
		}
		require.NoError(t, l.Write([]logstore.Update{{RegionID: 1, CompactTo: kept + 1}}))
		for range 2 {
			require.NoError(t, l.Collect(0, nil))
		}
		require.NotEmpty(t, l.segments.idle)
		require.NotZero(t, marksIn(t, opts.FS))

		l.Retire()
		require.True(t, l.Retiring())
		for i := uint64(0); busy && i < 100; i++ {
			add(3, i, []byte("later"))
		}
		if !busy {
			require.NoError(t, l.Collect(0, nil))
		}
		require.False(t, l.Retiring())
		require.Zero(t, marksIn(t, opts.FS))
		requireKept(t, l, opts, kept)
	}
}
