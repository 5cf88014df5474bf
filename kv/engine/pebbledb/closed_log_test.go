//go:build e2e

package pebbledb

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// S22: Open rejects only damaged logs. A log that was closed properly can be opened again wherever it ends,
// even if its last block has no space for another record, so that the end mark is in the next block.
func TestClosedLogOpensWhereverItEnds(t *testing.T) {
	const overhead = 60 // the approximate size that a batch of one pair and the log add to the value
	for left := range 100 {
		opts := Options{Dir: t.TempDir(), BlockCacheBytes: 1 << 20, MemTableBytes: 1 << 20}
		db, err := Open(opts)
		require.NoError(t, err)
		b := db.NewBatch()
		b.Put(engine.Default, []byte("k"), make([]byte, blockSize-overhead-left+20))
		require.NoError(t, b.Commit(true))
		require.NoError(t, b.Close())
		require.NoError(t, db.Close())
		db, err = Open(opts)
		require.NoError(t, err, "with %d", left)
		require.NoError(t, db.Close())
	}
}
