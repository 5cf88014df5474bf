package pebbledb

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// However much is written, at most one old log is kept, and the next log uses it. An engine that rests has
// one short log.
func TestOldLogsAreNotKept(t *testing.T) {
	fs := vfs.NewMem()
	opts := Options{Dir: "/db", FS: fs, MemTableBytes: 16 << 20}
	db, err := Open(opts)
	require.NoError(t, err)
	db.restDetector.after = time.Hour
	logs := func() []string {
		names, _ := fs.List("/db") // without names, no condition below holds
		slices.Sort(names)
		return slices.DeleteFunc(names, func(name string) bool {
			return !strings.HasSuffix(name, ".log") && name != spareName
		})
	}
	length := func(name string) int64 {
		info, err := fs.Stat("/db/" + name)
		require.NoError(t, err)
		return info.Size()
	}
	written := 0
	write := func(n int) {
		for range n {
			batch := db.NewBatch()
			batch.Put(engine.Default, fmt.Appendf(nil, "%06d", written), make([]byte, 100<<10))
			require.NoError(t, batch.Commit(true))
			require.NoError(t, batch.Close())
			written++
		}
	}
	// Pebble removes old logs in the background, so flush and rest wait for the files.
	flush := func() (log, spare int64) {
		require.NoError(t, db.pdb.Flush())
		require.Eventually(t, func() bool {
			names := logs()
			return len(names) == 2 && names[1] == spareName
		}, time.Minute, time.Millisecond)
		return length(logs()[0]), length(spareName)
	}
	rest := func() {
		db.restDetector.mu.Lock()
		db.restDetector.after = time.Millisecond
		db.restDetector.timer.Reset(db.restDetector.after)
		db.restDetector.mu.Unlock()
		require.Eventually(t, func() bool { return !db.restDetector.watching.Load() && len(logs()) == 1 }, time.Minute,
			time.Millisecond)
		require.Less(t, length(logs()[0]), int64(longLogs))
		db.restDetector.mu.Lock()
		db.restDetector.after = time.Hour
		db.restDetector.mu.Unlock()
	}

	write(600)
	log, spare := flush()
	if log < longLogs {
		require.GreaterOrEqual(t, spare, int64(longLogs), "the longest log is kept")
		log, _ = flush()
		require.Equal(t, spare, log, "the next log uses it")
	}
	rest() // with an empty log in the space of a long one

	write(100)
	require.True(t, db.restDetector.watching.Load(), "until it rests again")
	rest() // with much in its logs
	require.NoError(t, db.Close())

	f, err := fs.Create("/db/"+spareName, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	db, err = Open(opts)
	require.NoError(t, err)
	require.NotContains(t, logs(), spareName)
	n, err := db.ApproximateSize(engine.Default, nil, nil)
	require.NoError(t, err)
	require.Greater(t, n, uint64(written*100<<10*9/10))
	require.NoError(t, db.Close())
}

func TestALogThatIsSeldomSyncedIsWrittenInLargePieces(t *testing.T) {
	fs := vfs.NewMem()
	db, err := Open(Options{Dir: "/db", FS: fs, SeldomSynced: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	const name = "/db/999999.log"
	f, err := db.disk.Create(name, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	write := func(blocks int) {
		for range blocks {
			_, err := f.Write(make([]byte, blockSize))
			require.NoError(t, err)
		}
	}
	requireBlocks := func(want int) {
		t.Helper()
		info, err := fs.Stat(name)
		require.NoError(t, err)
		require.EqualValues(t, want*blockSize, info.Size())
	}
	const piece = writeBuffer / blockSize
	write(piece - 1)
	requireBlocks(0)
	require.GreaterOrEqual(t, db.Metrics().LogBytes, uint64((piece-1)*blockSize), "the engine is not at rest")
	write(2)
	requireBlocks(piece)
	require.NoError(t, f.SyncData())
	requireBlocks(piece + 1)
	write(1)
	require.NoError(t, f.Close())
	requireBlocks(piece + 2)
}

// fullySyncing is a file on a system that cannot start a write-back without a whole sync.
type fullySyncing struct{ vfs.File }

func (fullySyncing) SyncTo(int64) (bool, error) { return true, nil }

func TestGatheredBytesAreNotReportedAsDurable(t *testing.T) {
	db, err := Open(Options{Dir: "/db", FS: vfs.NewMem(), SeldomSynced: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	created, err := db.disk.Create("/db/999999.log", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	f := created.(*diskFile)
	defer func() { require.NoError(t, f.Close()) }()
	f.File = fullySyncing{f.File}
	isDurableAfter := func(bytes int) bool {
		_, err := f.Write(make([]byte, bytes))
		require.NoError(t, err)
		full, err := f.SyncTo(1)
		require.NoError(t, err)
		return full
	}
	require.True(t, isDurableAfter(writeBuffer))
	require.False(t, isDurableAfter(1))
}

// A flush and an ingestion sync the engine's directory at the same time. The race detector shows a fault.
func TestADirectoryIsSyncedConcurrently(t *testing.T) {
	dir := t.TempDir()
	db, err := Open(Options{Dir: dir, SeldomSynced: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	f, err := db.disk.OpenDir(dir)
	require.NoError(t, err)
	other := make(chan error)
	go func() { other <- f.Sync() }()
	require.NoError(t, f.Sync())
	require.NoError(t, <-other)
	require.NoError(t, f.Close())
}
