package watch

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/watchprogress"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

func TestStoredRange(t *testing.T) {
	all := space{encoded: true}
	start, end := all.stored([]byte("ab\xff"))
	require.Equal(t, "ab\xff\x00\x00\x00\x00\x00\xfa", string(start))
	require.Equal(t, "ac\x00\x00\x00\x00\x00\x00\xf9", string(end))
	start, end = all.stored([]byte("\xff"))
	require.NotEmpty(t, start)
	require.Empty(t, end)
	start, end = all.stored(nil)
	require.Empty(t, start)
	require.Empty(t, end)
	start, end = space{}.stored([]byte("ab\xff"))
	require.Equal(t, "ab\xff", string(start))
	require.Equal(t, "ac", string(end))
}

// A keyspace's range ends where the next one begins, and a program sees neither boundary.
func TestRangesOfKeyspaces(t *testing.T) {
	for _, id := range []uint32{0, 1, 0xff, keyspace.MaxID} {
		s := space{prefix: keyspace.Prefix(keyspace.Raw, id), encoded: true}
		first, last := keyspace.Range(keyspace.Raw, id)
		start, end := s.stored(nil)
		require.Equal(t, first, start)
		require.LessOrEqual(t, string(end), string(last))
		require.Empty(t, s.boundary(start))
		require.Empty(t, s.boundary(end))
		require.Empty(t, s.boundary(last))
		start, end = s.stored([]byte("user/"))
		require.Equal(t, "user/", string(s.boundary(start)))
		require.Equal(t, "user0", string(s.boundary(end)))
	}
}

// A program that cannot save a batch continues from the batch before, so the barrier must stay there.
func TestBarrierStaysBeforeTheLastBatch(t *testing.T) {
	w := &Watcher{options: Options{From: 5, AllKeyspaces: true}, ranges: watchprogress.New(nil, nil, 10)}
	w.room = sync.NewCond(&w.mu)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	b, err := w.Next(ctx)
	require.NoError(t, err)
	require.Equal(t, uint64(10), b.Resolved)
	require.Equal(t, uint64(5), w.needed())
	_, err = w.Next(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, uint64(10), w.needed())
}

// A program that collects batches in memory needs all versions after the last one that it has saved.
func TestBarrierMovesWithAck(t *testing.T) {
	w := &Watcher{options: Options{From: 5, ManualAck: true}, ranges: watchprogress.New(nil, nil, 10)}
	w.room = sync.NewCond(&w.mu)
	for range 2 {
		_, _, err := w.take()
		require.NoError(t, err)
	}
	require.EqualValues(t, 5, w.needed())
	w.Ack(99)
	require.EqualValues(t, 10, w.needed(), "not beyond what was returned")
}
