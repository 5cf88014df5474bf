package pebbledb

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// The estimate is close to the size of keys and values, however well the tables are compressed, and whichever
// part of them the range covers.
func TestApproximateSizeIsThatOfTheData(t *testing.T) {
	db, err := Open(Options{Dir: "db", FS: vfs.NewMem(), MemTableBytes: 1 << 20})
	require.NoError(t, err)
	const pairs, pairSize = 50_000, 7 + 100
	key := func(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }
	for i := 0; i < pairs; i += 100 {
		batch := db.NewBatch()
		for j := i; j < i+100; j++ {
			batch.Put(engine.Default, key(j), make([]byte, 100))
		}
		require.NoError(t, batch.Commit(false))
		require.NoError(t, batch.Close())
	}
	require.NoError(t, db.pdb.Flush())
	for _, part := range [][2]int{{0, pairs}, {0, pairs / 4}, {pairs / 3, pairs - 1000}, {100, 200}} {
		got, err := db.ApproximateSize(engine.Default, key(part[0]), key(part[1]))
		require.NoError(t, err)
		want := float64((part[1] - part[0]) * pairSize)
		require.InDelta(t, want, got, want/10, "keys %d to %d", part[0], part[1])
	}
	batch := db.NewBatch()
	batch.DeleteRange(engine.Default, key(0), key(pairs-10))
	require.NoError(t, batch.Commit(false))
	require.NoError(t, batch.Close())
	got, err := db.ApproximateSize(engine.Default, nil, nil)
	require.NoError(t, err)
	require.Equal(t, uint64(10*pairSize), got, "what is deleted does not count, although the tables still hold it")
	require.NoError(t, db.Close())
}

// A write counts once, before and after its flush, and only in its own range and column family.
func TestStoredIncludesTheMemtables(t *testing.T) {
	db, err := Open(Options{Dir: "db", FS: vfs.NewMem()})
	require.NoError(t, err)
	db.HoldCompactions(true) // one that follows the flush would drop the deletes
	batch := db.NewBatch()
	for i := range 30_000 {
		if key := fmt.Appendf(nil, "k%06d", i); i%3 > 0 {
			batch.Put(engine.Write, key, make([]byte, 100))
		} else {
			batch.Delete(engine.Write, key)
		}
		require.NoError(t, batch.Commit(false))
		batch.Reset()
	}
	require.NoError(t, batch.Close())
	for range 2 {
		all, err := db.Stored(engine.Write, engine.Range{})
		require.NoError(t, err)
		require.InEpsilon(t, 20_000, all.Pairs, 0.01)
		require.InEpsilon(t, 20_000*107, all.Bytes, 0.01)
		require.InEpsilon(t, 10_000, all.Deletes, 0.01)
		part, err := db.Stored(engine.Write, engine.Range{Start: []byte("k005000"), End: []byte("k015000")})
		require.NoError(t, err)
		require.InEpsilon(t, 20_000/3, part.Pairs, 0.1)
		other, err := db.Stored(engine.Default, engine.Range{})
		require.NoError(t, err)
		require.Zero(t, other)
		require.NoError(t, db.pdb.Flush())
	}
	require.Empty(t, db.unflushed.samples)
	require.NoError(t, db.Close())
}

// The table of a received snapshot deletes its own range. This tombstone covers nothing if no older table has
// pairs in the range, and must not make the region's leader read the whole region.
func TestStoredIgnoresARangeDeleteOfNothing(t *testing.T) {
	db, err := Open(Options{Dir: "db", FS: vfs.NewMem()})
	require.NoError(t, err)
	batch := db.NewBatch()
	batch.DeleteRange(engine.Default, []byte("a"), []byte("z"))
	batch.Put(engine.Default, []byte("k"), []byte("v"))
	require.NoError(t, batch.Commit(false))
	require.NoError(t, batch.Close())
	require.NoError(t, db.pdb.Flush())
	stored, err := db.Stored(engine.Default, engine.Range{})
	require.NoError(t, err)
	require.EqualValues(t, 1, stored.Pairs)
	require.False(t, stored.RangeDeletes)
	require.NoError(t, db.Close())
}
