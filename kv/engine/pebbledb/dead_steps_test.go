package pebbledb

import (
	"context"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
)

func TestScansOfAQueueCauseItsCompaction(t *testing.T) {
	const n = 5000
	d, err := Open(Options{Dir: "/db", FS: vfs.NewMem()})
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	b := d.NewBatch()
	for i := range n {
		b.Put(engine.Default, fmt.Appendf(nil, "%05d", i+1), nil)
		b.Delete(engine.Default, fmt.Appendf(nil, "%05d", i))
	}
	require.NoError(t, firstError(b.Commit(false), b.Close()))
	scan := func() (steps int) {
		snap := d.NewSnapshot()
		it, err := snap.NewIterator(engine.Default, engine.IterOptions{})
		require.NoError(t, err)
		require.True(t, it.SeekGE(nil))
		_, steps = it.(*iterator).Work()
		require.NoError(t, firstError(it.Close(), snap.Close()))
		return steps
	}
	pass := func() {
		require.NoError(t, d.reclaim.call(t.Context(), func(ctx context.Context) error {
			d.reclaimPass(ctx)
			return nil
		}))
	}
	steps := scan()
	pass()
	require.Greater(t, scan(), n, "one scan does not pay for a compaction")
	for range compactionSteps / steps {
		scan()
	}
	pass()
	require.Zero(t, scan())
	require.Positive(t, d.reclaim.dead.written)
}

// A small queue beside much other data must not rewrite that data as often as it would rewrite its own.
func TestAnExpensiveCompactionDelaysTheNext(t *testing.T) {
	s := deadSteps{written: 3 * compactionSteps * bytesPerStep}
	for _, want := range []bool{false, false, true} {
		s.add(deadSpan{keyrange.Range{Start: []byte("q"), End: []byte("r")}, compactionSteps})
		_, due := s.takeDue(nil)
		require.Equal(t, want, due)
	}
}

func TestDeadSpansAreBounded(t *testing.T) {
	var s deadSteps
	queue := keyrange.Range{Start: []byte("q"), End: []byte("r")}
	s.add(deadSpan{queue, 1000})
	for i := range 10 * maxDeadSpans {
		key := fmt.Append(nil, i)
		s.add(deadSpan{keyrange.Range{Start: key, End: after(key)}, 1})
	}
	require.LessOrEqual(t, len(s.spans), maxDeadSpans)
	require.EqualValues(t, 1001, s.add(deadSpan{queue, 1}))
}

func TestBlobFilesAreRewrittenLateOnlyWithRoom(t *testing.T) {
	d := &DB{disk: &disk{}}
	require.InDelta(t, maxGarbage, d.separation().TargetGarbageRatio, 0)
	d.SetRoomy(true)
	require.InDelta(t, maxBlobGarbage, d.separation().TargetGarbageRatio, 0)
	d.restDetector.resting.Store(true)
	require.InDelta(t, maxGarbage, d.separation().TargetGarbageRatio, 0)
}
