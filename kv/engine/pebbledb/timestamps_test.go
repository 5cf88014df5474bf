package pebbledb

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

// An iterator skips the blocks without a newer record, and returns no newer record that is deleted.
func TestNewerThanSkipsOldRecords(t *testing.T) {
	db, err := Open(Options{Dir: "db", FS: vfs.NewMem()})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	key := func(i int, ts uint64) []byte { return keys.Version(fmt.Appendf(nil, "key%05d", i), ts) }
	flush := func(fill func(engine.Batch)) {
		b := db.NewBatch()
		fill(b)
		require.NoError(t, b.Commit(false))
		require.NoError(t, b.Close())
		require.NoError(t, db.pdb.Flush())
	}
	const records = 20_000
	flush(func(b engine.Batch) {
		for i := range records {
			b.Put(engine.Write, key(i, 10), make([]byte, 50))
		}
		for _, i := range []int{100, 5000, 15_000} {
			b.Put(engine.Write, key(i, 11), nil)
		}
	})
	flush(func(b engine.Batch) { b.Delete(engine.Write, key(100, 11)) })
	flush(func(b engine.Batch) { b.DeleteRange(engine.Write, key(4999, 0), key(5001, 0)) })
	read := func(newerThan uint64) (newer [][]byte, all int) {
		snap := db.NewSnapshot()
		it, err := snap.NewIterator(engine.Write, engine.IterOptions{NewerThan: newerThan})
		require.NoError(t, err)
		for ok := it.SeekGE(nil); ok; ok = it.Next() {
			if _, ts, _ := keys.SplitVersion(it.Key()); ts > newerThan {
				newer = append(newer, append([]byte{}, it.Key()...))
			}
			all++
		}
		require.NoError(t, it.Close())
		require.NoError(t, snap.Close())
		return newer, all
	}
	newer, all := read(10)
	require.Equal(t, [][]byte{key(15_000, 11)}, newer)
	require.Less(t, all, records/10)
	_, all = read(11)
	require.Zero(t, all)
	newer, _ = read(9)
	require.Len(t, newer, records-2+1)
}
