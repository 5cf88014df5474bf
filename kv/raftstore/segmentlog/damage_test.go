package segmentlog

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// entry returns a Write of one entry of region 1.
func entry(index uint64, sync bool) []logstore.Update {
	return []logstore.Update{{
		RegionID: 1, Entries: []eraftpb.Entry{{Term: 5, Index: index, Data: make([]byte, 1000)}},
		Sync: sync,
	}}
}

// damaged returns a copy of the disk with one changed byte in the segment.
func damaged(t *testing.T, fs *vfs.MemFS, seg *segment, at int64) *vfs.MemFS {
	copied := fs.Copy()
	f, err := copied.Open("data/log/" + seg.name)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	require.NoError(t, err)
	b[0] ^= 0x10
	_, err = f.WriteAt(b[:], at)
	require.NoError(t, err)
	return copied
}

// S22: the log rejects a flipped byte anywhere in synced data, and names the region, and the index if the
// byte is part of an entry. In data that was not synced, the log ends at the flipped byte.
func TestDamage(t *testing.T) {
	fs := vfs.NewMemFS()
	l, err := Open(small(fs))
	require.NoError(t, err)
	last := uint64(0)
	for len(l.segments.live) < 4 || l.segments.live[3].end < 3000 {
		last++
		require.NoError(t, l.Write(entry(last, true)))
	}
	synced := l.segments.live[3].end
	require.NoError(t, l.Write(entry(last+1, false)))

	for _, seg := range l.segments.live {
		end := seg.end
		if seg == l.segments.live[3] {
			end = synced
		}
		for at := int64(0); at < end; at += 37 {
			_, err := Open(small(damaged(t, fs, seg, at)))
			require.ErrorContains(t, err, "damaged", "%s, byte %d of %d", seg.name, at, end)
		}
	}
	for i, p := range l.index.groups[1].entries[:last] {
		_, err := Open(small(damaged(t, fs, l.segments.segment(p.seq), int64(p.at)+500)))
		var corrupt *logstore.CorruptError
		require.ErrorAs(t, err, &corrupt)
		require.Equal(t, [2]uint64{1, uint64(i) + 1}, [2]uint64{corrupt.RegionID, corrupt.Index}, corrupt.Reason)
	}

	torn, err := Open(small(damaged(t, fs, l.segments.live[3], synced+500)))
	require.NoError(t, err)
	got, err := torn.Entries(1, 1, last+1, 0)
	require.NoError(t, err)
	require.Len(t, got, int(last))
	_, err = torn.Entries(1, last+1, last+2, 0)
	var gap *logstore.GapError
	require.ErrorAs(t, err, &gap)
	require.NoError(t, torn.Write(entry(last+1, true)))
	require.NoError(t, torn.Close())

	// Damage that occurs after indexing is detected when the data is read.
	p := l.index.groups[1].entries[3]
	_, err = l.segments.segment(p.seq).file.WriteAt([]byte{1}, int64(p.at)+500)
	require.NoError(t, err)
	_, err = l.Entries(1, 1, 10, 0)
	var corrupt *logstore.CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.EqualValues(t, 4, corrupt.Index)
	require.NoError(t, l.Close())
}

// A lost segment is an error.
func TestAMissingSegment(t *testing.T) {
	fs := vfs.NewMemFS()
	l, err := Open(small(fs))
	require.NoError(t, err)
	for i := uint64(1); len(l.segments.live) < 3; i++ {
		require.NoError(t, l.Write(entry(i, true)))
	}
	require.NoError(t, l.Close())
	for _, seg := range l.segments.live {
		without := fs.Copy()
		require.NoError(t, without.Remove("data/log/"+seg.name))
		_, err := Open(small(without))
		require.ErrorContains(t, err, "damaged")
	}
}

// A batch larger than a segment is written, and found again.
func TestLargeBatch(t *testing.T) {
	fs := vfs.NewMemFS()
	l, err := Open(small(fs))
	require.NoError(t, err)
	require.NoError(t, l.Write(entry(1, true)))
	large := entry(2, true)
	large[0].Entries[0].Data = make([]byte, 300_000)
	for range 2 { // before and after recovery
		require.NoError(t, l.Write(large))
		require.NoError(t, l.Write(entry(3, true)))
		require.NoError(t, l.Close())
		l, err = Open(small(fs))
		require.NoError(t, err)
		got, err := l.Entries(1, 1, 4, 0)
		require.NoError(t, err)
		require.Len(t, got[1].Data, 300_000)
	}
	require.NoError(t, l.Write([]logstore.Update{{RegionID: 1, Destroy: true, Sync: true}}))
	require.Zero(t, l.Metrics().LiveBytes)
	require.NoError(t, l.Close())
}

// Readers see whole batches, also during writes and garbage collection.
func TestReadsBesideWrites(t *testing.T) {
	l, err := Open(small(vfs.NewMemFS()))
	require.NoError(t, err)
	cold := entry(1, true)
	cold[0].RegionID = 2
	require.NoError(t, l.Write(cold))
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for i := uint64(1); err == nil; i++ {
			select {
			case <-stop:
				done <- nil
				return
			default:
				u := entry(i, i%10 == 0)
				u[0].CompactTo = i - min(i, 5)
				err = l.Write(u)
			}
		}
		done <- err
	}()
	require.Eventually(t, func() bool {
		got, err := l.Entries(2, 1, 2, 0)
		require.NoError(t, err)
		require.Len(t, got[0].Data, 1000)
		return l.Metrics().MovedBytes > 3000 && l.Metrics().Recycled > 10
	}, waitLimit, waitTick)
	close(stop)
	require.NoError(t, <-done)
	require.NoError(t, l.Close())
}

func state(last uint64) *raft_serverpb.RaftLocalState {
	return &raft_serverpb.RaftLocalState{LastIndex: last}
}

// A segment without live data is not overwritten while the newest durable batch still names it. Consider the
// batch that removed its last live data: the next batch may be torn.
func TestSegmentsAreNotOverwrittenTooEarly(t *testing.T) {
	for seed := range 20 {
		fs := vfs.NewMemFS()
		l, err := Open(small(fs))
		require.NoError(t, err)
		i := uint64(0)
		for len(l.segments.live) < 2 || !l.segments.full(1300) {
			i++
			require.NoError(t, l.Write(entry(i, true)))
		}
		require.NoError(t, l.Write([]logstore.Update{{RegionID: 1, CompactTo: i + 1, State: state(i), Sync: true}}))
		torn := entry(i+1, false)
		torn[0].Entries[0].Data = make([]byte, 20_000)
		require.NoError(t, l.Write(torn))
		draws := 0
		fs.Crash(func(n int) int {
			draws++
			return (seed + draws) % (n + 1)
		})
		_ = l.Close()
		again, err := Open(small(fs))
		require.NoError(t, err)
		got, err := again.State(1)
		require.NoError(t, err)
		require.GreaterOrEqual(t, got.GetLastIndex(), i)
		require.NoError(t, again.Close())
	}
}
