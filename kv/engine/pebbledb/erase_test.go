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

	left, err := v.Erase(t.Context(), ranges)
	require.NoError(t, err)
	require.Zero(t, left)
	require.Eventually(t, func() bool { // pebble removes files in the background
		keys := slices.DeleteFunc(v.holding(key[5:]), func(name string) bool { return strings.HasPrefix(name, "MANIFEST") })
		return len(slices.Concat(keys, v.holding(small), v.holding(large))) == 0
	}, time.Minute, 10*time.Millisecond)
	require.Subset(t, v.blobFiles(), intact)
	v.compare()

	for range 2 {
		v.reopen()
		v.fill(200, 201)
	}
	require.Eventually(t, func() bool { return len(v.holding(key[5:])) == 0 }, time.Minute, 10*time.Millisecond,
		"two starts replace the manifests")
	v.compare()
}
