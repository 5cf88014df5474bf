package pebbledb

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// heldReads passes on the size of each read that begins, and holds the reads of files until release is
// closed.
type heldReads struct {
	holding atomic.Bool
	begun   chan int
	release chan struct{}
}

func (h *heldReads) EndRead(int) {}

func (h *heldReads) BeginRead(bytes int) {
	if h.holding.Load() {
		if h.begun <- bytes; bytes > 0 {
			<-h.release
		}
	}
}

func TestAWaitForTheDiskIsReported(t *testing.T) {
	reads := &heldReads{begun: make(chan int, 100), release: make(chan struct{})}
	db, err := Open(Options{Dir: "db", FS: vfs.NewMem(), FileReads: reads})
	require.NoError(t, err)
	batch := db.NewBatch()
	for key := byte('a'); key <= 'z'; key++ {
		batch.Put(engine.Default, []byte{key}, make([]byte, tableBlock/2))
	}
	require.NoError(t, batch.Commit(false))
	require.NoError(t, db.FlushNow())
	snap := db.NewSnapshot()
	search := func(key string) {
		it, err := snap.NewIterator(engine.Default, engine.IterOptions{})
		if err != nil || !it.SeekGE([]byte(key)) || it.Close() != nil {
			t.Errorf("%s is not found: %v", key, err)
		}
	}
	search("a") // opens the table
	reads.holding.Store(true)

	var searching sync.WaitGroup
	searching.Go(func() { search("m") })
	require.Positive(t, <-reads.begun)
	searching.Go(func() { search("m") })
	require.Zero(t, <-reads.begun, "the second search waits for the first one's read")
	search("a")
	close(reads.release)
	searching.Wait()
	require.Empty(t, reads.begun, "a block in the cache is not reported")
	require.NoError(t, firstError(firstError(batch.Close(), snap.Close()), db.Close()))
}
