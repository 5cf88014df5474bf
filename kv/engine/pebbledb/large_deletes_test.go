package pebbledb

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// A flush can end between the commit of a batch and its sampling.
func TestFlushedDeletesAreNotSampled(t *testing.T) {
	var u unflushedDeletes
	db, err := pebble.Open("db", &pebble.Options{
		FS: vfs.NewMem(), EventListener: &pebble.EventListener{FlushEnd: func(info pebble.FlushInfo) { u.drop(&info) }},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	commit := func() *pebble.Batch {
		b := db.NewBatch()
		require.NoError(t, b.Delete(appendKey(nil, engine.Default, []byte("a")), nil))
		require.NoError(t, b.Commit(pebble.NoSync))
		return b
	}
	late := commit()
	require.NoError(t, db.Flush())
	u.addBatch(late, 1)
	require.Empty(t, u.keys)

	u.addBatch(commit(), 1)
	require.Len(t, u.keys, 1)
	require.NoError(t, db.Flush())
	require.Empty(t, u.keys)
}
