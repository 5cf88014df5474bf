//go:build e2e

package pebbledb_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// A pair that was overwritten keeps its space until a compaction meets both versions. The upper levels are so
// small that this adds less than half to the live data.
func TestOverwrittenPairsAreFreed(t *testing.T) {
	db, err := pebbledb.Open(pebbledb.Options{
		Dir: "db", FS: vfs.NewMem(), MemTableBytes: 4 << 20, Compression: pebbledb.NoCompression,
	})
	require.NoError(t, err)
	const keys, size = 40_000, 2000
	rng, value, batch := rand.New(rand.NewPCG(1, 1)), make([]byte, size), db.NewBatch()
	write := func(n int, key func(i int) int) {
		for i := range n {
			batch.Put(engine.Default, fmt.Appendf(nil, "%06d", key(i)), value)
			if i%100 == 99 {
				require.NoError(t, batch.Commit(false))
				batch.Reset()
			}
		}
	}
	settle := func() {
		require.Eventually(t, func() bool {
			m := db.Metrics()
			return m.Compacting == 0 && m.TableBytes < keys*size*3/2
		}, time.Minute, time.Millisecond)
	}
	write(keys, func(i int) int { return i })
	for range 4 {
		settle()
		write(keys/4, func(int) int { return rng.IntN(keys) })
	}
	settle()
	require.NoError(t, batch.Close())
	require.NoError(t, db.Close())
}
