package segmentlog

import (
	"bytes"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// slowReads is a file system on which each read takes a second of virtual time.
type slowReads struct {
	FS
	reads *atomic.Int64
}

type slowFile struct {
	File
	reads *atomic.Int64
}

func (s slowReads) Open(name string) (File, error) {
	f, err := s.FS.Open(name)
	return slowFile{f, s.reads}, err
}

func (f slowFile) ReadAt(b []byte, at int64) (int, error) {
	f.reads.Add(1)
	<-time.After(time.Second)
	return f.File.ReadAt(b, at)
}

func TestNoWriteWaitsForTheEntriesThatGarbageCollectionMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const small = 300
		fs := slowReads{vfs.NewMemFS(), new(atomic.Int64)}
		l, err := Open(Options{Dir: "log", FS: fs, SegmentBytes: idleSegment})
		require.NoError(t, err)
		write := func(u logstore.Update) {
			began := time.Now()
			require.NoError(t, l.Write([]logstore.Update{u}))
			require.Zero(t, time.Since(began))
		}
		add := func(region, index uint64, size int) {
			data := bytes.Repeat([]byte{byte(index)}, size)
			write(logstore.Update{RegionID: region, Entries: []eraftpb.Entry{{Term: 1, Index: index, Data: data}}})
		}
		fs.reads.Store(0)
		for i := range uint64(small) {
			add(2, i+1, 10)
		}
		for i := uint64(1); l.Metrics().MovedBytes < small*10; i++ {
			require.Less(t, i, uint64(10_000), "the small entries must move")
			add(1, i, 50_000)
			write(logstore.Update{RegionID: 1, CompactTo: i + 1, Sync: true})
			synctest.Sleep(time.Second)
		}
		require.Less(t, fs.reads.Load(), int64(5), "one read covers many entries")
		entries, err := l.Entries(2, 1, small+1, math.MaxUint64)
		require.NoError(t, err)
		for _, e := range entries {
			require.Equal(t, bytes.Repeat([]byte{byte(e.Index)}, 10), e.Data)
		}
		require.NoError(t, l.Close())
	})
}
