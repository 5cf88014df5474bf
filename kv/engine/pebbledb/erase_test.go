package pebbledb_test

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// holding returns the engine's files that contain a mark.
func (v *values) holding(mark []byte) (found []string) {
	names, _ := v.opts.FS.List("/db")
	for _, name := range names {
		if f, err := v.opts.FS.Open("/db/" + name); err == nil { // else it was just removed
			content, _ := io.ReadAll(f)
			_ = f.Close()
			if bytes.Contains(content, mark) {
				found = append(found, name)
			}
		}
	}
	return found
}

// Erase removes a deleted range from tables, logs and a blob file with little garbage, but only when no
// snapshot shows it. It leaves a blob file without garbage alone.
func TestErase(t *testing.T) {
	v := openValues(t, 8<<10, nil)
	v.fill(100, 110)
	intact := v.blobFiles()
	require.Len(t, intact, 1)
	v.fill(0, 100)
	key, small, large := append(numbered(50), "a marked key"...), []byte("a marked value"), v.model[50][:32]
	v.write(func(b engine.Batch) {
		b.Put(engine.Write, key, small)
		b.Delete(engine.Lock, key)
	})
	old := v.NewSnapshot()
	v.deleteRange(50, 51)
	v.write(func(b engine.Batch) { b.DeleteRange(engine.Write, numbered(50), numbered(51)) })
	require.NoError(t, v.Reclaim(t.Context(), numbered(50), numbered(51)))
	ranges := []engine.Range{{Start: numbered(50), End: numbered(51)}}

	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := v.Erase(short, ranges)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NoError(t, old.Close())
	v.SetFull(true)
	_, err = v.Erase(t.Context(), ranges)
	require.ErrorContains(t, err, "no room")
	v.SetFull(false)
	require.NotEmpty(t, v.holding(large))

	blobs, err := v.Erase(t.Context(), ranges)
	require.NoError(t, err)
	require.Empty(t, v.rewrite(blobs, time.Minute, 1<<30))
	require.Eventually(t, func() bool { // pebble removes files in the background
		return len(slices.Concat(v.holdingKey(key[5:]), v.holding(small), v.holding(large))) == 0
	}, time.Minute, 10*time.Millisecond)
	require.Subset(t, v.blobFiles(), intact)
	v.compare()
}

// holdingKey is holding without the manifests.
func (v *values) holdingKey(mark []byte) []string {
	return slices.DeleteFunc(v.holding(mark), func(name string) bool { return strings.HasPrefix(name, "MANIFEST") })
}

func (v *values) rewrite(blobs []uint64, patience time.Duration, room int64) []uint64 {
	left, err := v.RewriteBlobs(v.t.Context(), blobs, patience, room)
	require.NoError(v.t, err)
	return left
}

// A key that only a tombstone in the memtable contains leaves the tables, and after one restart the
// manifests.
func TestEraseTombstonesAndManifests(t *testing.T) {
	v := openValues(t, 100, func(o *pebbledb.Options) { o.Compression = pebbledb.NoCompression })
	key := append(numbered(0), "a marked key"...)
	b := v.NewBatch() // with one column family, so that the other rewrites miss its table
	b.Delete(engine.Default, key)
	for i := 1; i < 100; i++ {
		b.Put(engine.Default, numbered(i), v.newValue(i))
	}
	require.NoError(t, b.Commit(false))
	require.NoError(t, b.Close())
	_, err := v.Erase(t.Context(), []engine.Range{{Start: numbered(0), End: numbered(1)}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(v.holdingKey(key[5:])) == 0 }, time.Minute, 10*time.Millisecond)
	require.NoError(t, v.RemoveOldManifests(t.Context()))
	require.NotEmpty(t, v.holding(key[5:]), "the current manifest stays")

	v.reopen()
	require.NoError(t, v.RemoveOldManifests(t.Context()))
	require.Empty(t, v.holding(key[5:]))
	v.reopen()
	v.compare()
}

// While an iterator keeps the replaced blob files, they count as left, and only a few are copied.
func TestRewritesPauseForIterators(t *testing.T) {
	const files, each = 5, 10
	v := openValues(t, 8<<10, nil)
	var ranges []engine.Range
	for i := 0; i < files*each; i += each {
		v.fill(i, i+each)
		v.deleteRange(i, i+1)
		ranges = append(ranges, engine.Range{Start: numbered(i), End: numbered(i + 1)})
	}
	blobs, err := v.Erase(t.Context(), ranges)
	require.NoError(t, err)
	require.Len(t, blobs, files)
	it, err := v.BareIterator()
	require.NoError(t, err)
	require.Equal(t, blobs, v.rewrite(blobs, 100*time.Millisecond, 1))
	done, _ := v.Rewrites()
	require.Less(t, done, uint64(files))

	require.NoError(t, it.Close())
	require.Empty(t, v.rewrite(blobs, time.Minute, 1<<30))
	v.compare()
}
