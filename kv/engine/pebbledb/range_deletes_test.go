package pebbledb

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// The memory that nested range tombstones take in a memtable grows with the square of their number.
func TestManyRangeDeletesAreFlushed(t *testing.T) {
	db, err := Open(Options{Dir: "/db", FS: vfs.NewMem()})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	trim := func(from, to int) (logs int64) {
		for i := from; i < to; i++ {
			b := db.NewBatch()
			b.DeleteRange(engine.Default, []byte("log/"), fmt.Appendf(nil, "log/%08d", i))
			require.NoError(t, b.Commit(false))
			require.NoError(t, b.Close())
		}
		m := db.pdb.Metrics()
		return m.Flush.Count + m.MemTable.Count - 1 // finished flushes, and those in progress
	}
	require.Zero(t, trim(0, maxRangeDeletes-1))
	require.Positive(t, trim(maxRangeDeletes-1, maxRangeDeletes))
}
