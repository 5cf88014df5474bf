package pebbledb

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

func TestAHeldVersionKeepsItsBlobFiles(t *testing.T) {
	db, err := Open(Options{Dir: "/db", FS: vfs.NewMem(), SurviveDamage: true})
	require.NoError(t, err)
	db.SeparateValues()
	flush := func(key string) {
		b := db.NewBatch()
		b.Put(engine.Default, []byte(key), make([]byte, separatedFrom))
		require.NoError(t, b.Commit(false))
		require.NoError(t, b.Close())
		require.NoError(t, db.pdb.Flush())
	}
	flush("a")
	version, release := holdVersion(db, db.pdb.DebugCurrentVersion)
	flush("b")
	require.Equal(t, 1, version.BlobFiles.Count())
	var name string
	for file := range version.BlobFiles.All() {
		name = file.Physical.FileNum.String() + blobSuffix
	}
	release()
	require.Len(t, db.spansOf(name), 1)

	require.NoError(t, db.Close())
	require.Empty(t, db.spansOf(name), "a compaction may report damage while pebble closes")
}

func TestASampleOfKeysRepresentsAll(t *testing.T) {
	var s keySample
	for n := range uint64(10_000) {
		s.add([]byte("key"), 0)
		total := s.skipped
		for _, k := range s.keys {
			total += k.weight
		}
		if total != n+1 || len(s.keys) >= maxSampledKeys {
			t.Fatalf("%d keys represent %d of %d", len(s.keys), total, n+1)
		}
	}
}
