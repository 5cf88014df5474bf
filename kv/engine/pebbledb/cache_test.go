package pebbledb_test

import (
	"fmt"
	"math/rand"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// An enlarged cache keeps more blocks than the size at the start allowed. A cache that is made smaller drops
// them. Memtables take none of it.
func TestCacheIsResized(t *testing.T) {
	db, err := pebbledb.Open(pebbledb.Options{Dir: "/db", FS: vfs.NewMem(), BlockCacheBytes: 2 << 20, MemTableBytes: 2 << 20})
	require.NoError(t, err)
	value := make([]byte, 1000)
	for i := range 80 {
		b := db.NewBatch()
		for j := range 100 {
			rand.New(rand.NewSource(int64(i*100 + j))).Read(value)
			b.Put(engine.Default, fmt.Appendf(nil, "%02d%02d", i, j), value)
		}
		require.NoError(t, b.Commit(false))
		require.NoError(t, b.Close())
	}
	// A compaction that ends later would remove the blocks of its input from the cache.
	require.NoError(t, db.FlushNow())
	require.Eventually(t, db.Settled, waitLimit, waitTick)
	const small = uint64(2<<20 + 64<<10) // each shard of the cache may exceed its size by a block
	cached := func() uint64 {
		for range 3 {
			s := db.NewSnapshot()
			it, err := s.NewIterator(engine.Default, engine.IterOptions{})
			require.NoError(t, err)
			for ok := it.SeekGE(nil); ok; ok = it.Next() {
				_ = it.Value()
			}
			require.NoError(t, it.Close())
			require.NoError(t, s.Close())
		}
		return db.Metrics().CacheBytes
	}
	require.Eventually(t, func() bool { return cached() > 1<<20 }, waitLimit, waitTick)
	require.LessOrEqual(t, cached(), small)
	db.ResizeCache(32 << 20)
	require.Greater(t, cached(), uint64(7<<20), "all eight megabytes")
	db.ResizeCache(2 << 20)
	require.LessOrEqual(t, db.Metrics().CacheBytes, small)
	require.NoError(t, db.Close())
}
