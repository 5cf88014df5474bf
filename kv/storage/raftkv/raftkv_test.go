package raftkv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/storage"
)

// Only raw writes may be answered before they are applied (S29). The callers of the others read the engine
// without a lease afterwards, as the search for a closed timestamp and the deletion of a range do.
func TestWhichWritesAreRaw(t *testing.T) {
	put := storage.Modify{Op: storage.Put, CF: engine.Default}
	require.True(t, isRaw([]storage.Modify{put, {Op: storage.Delete, CF: engine.Default}}, 0))
	require.False(t, isRaw([]storage.Modify{put}, 6), "it was computed from a snapshot")
	require.False(t, isRaw(nil, 0))
	for _, other := range []storage.Modify{
		{Op: storage.Put, CF: engine.Lock},
		{Op: storage.Delete, CF: engine.Write},
		{Op: storage.DeleteRange, CF: engine.Default},
		{Op: storage.DeleteExpired, CF: engine.Default},
	} {
		require.False(t, isRaw([]storage.Modify{put, other}, 0), other)
	}
}
