package snapfile

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// S2, S22: data received into the engine's staging is visible only after its installation, and then as a
// whole. If any byte is damaged, nothing is left.
func TestStagedSnapshot(t *testing.T) {
	dir := t.TempDir()
	e, err := pebbledb.Open(pebbledb.Options{Dir: dir})
	require.NoError(t, err)
	m := newManager(t, memDir())
	m.StageIn(e)
	left := func() []string {
		names, err := filepath.Glob(filepath.Join(dir, "ingest", "*"))
		require.NoError(t, err)
		return names
	}
	before := e.NewBatch()
	for _, key := range []string{"a", "b", "x", "y"} { // the outer ones are outside the region
		before.Put(engine.Default, []byte(key), []byte("old"))
	}
	require.NoError(t, before.Commit(true))
	require.NoError(t, before.Close())
	large := strings.Repeat("x", blockTarget)
	r := testRegion("b", "y")
	good := build(t, r, content{engine.Default: {{"b", large}, {"c", large}, {"d", large}}, engine.Write: {{"b", "w"}}})
	for _, at := range []int{0, 10, len(magic) + headerLen, len(good) / 2, len(good) - wholeFooter, len(good) - 1} {
		damaged := bytes.Clone(good)
		damaged[at] ^= 1
		_, err := receivePieces(t, m, testKey, damaged, 1<<20)
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt)
		_, err = receive(t, m, testKey, good[:at])
		require.ErrorAs(t, err, &corrupt)
		require.Empty(t, left())
	}
	require.ErrorIs(t, m.Install(testKey, r, e, nil), ErrNotFound)

	meta, err := receive(t, m, testKey, good)
	require.NoError(t, err)
	require.NotEmpty(t, left())
	items, err := m.List()
	require.NoError(t, err)
	require.Equal(t, []Item{{Key: testKey, Received: true, Size: int64(meta.Size)}}, items)
	_, err = m.Receive(testKey)
	require.ErrorIs(t, err, ErrExists)
	require.Equal(t, "a=old b=old x=old y=old ", dump(t, e, engine.Default))
	require.NoError(t, m.Install(testKey, r, e, nil))
	require.Equal(t, "a=old b=xxx c=xxx d=xxx y=old ", dump(t, e, engine.Default))
	require.Equal(t, "b=w ", dump(t, e, engine.Write))
	require.Empty(t, left())
	require.ErrorIs(t, m.Install(testKey, r, e, nil), ErrNotFound)

	// If a snapshot is deleted before it is installed, its tables are deleted too.
	for _, end := range []func() error{
		func() error { return m.Delete(testKey, true) },
		func() error { return m.Sweep(time.Unix(1e9, 0), -1) },
		func() error {
			var corrupt *CorruptError
			// It has another range than the message's region.
			require.ErrorAs(t, m.Install(testKey, testRegion("b", "z"), e, nil), &corrupt)
			return nil
		},
		m.Close,
	} {
		_, err = receive(t, m, testKey, good)
		require.NoError(t, err)
		require.NotEmpty(t, left())
		require.NoError(t, end())
		require.Empty(t, left())
	}
	_, err = receive(t, m, testKey, good)
	require.ErrorIs(t, err, errClosed)
	require.NoError(t, e.Close())
	require.NoError(t, os.RemoveAll(dir))
}

// A stream needs the engine's snapshot until the stream is closed, and not longer; the second receiver gets
// the same bytes.
func TestHeldSnapshot(t *testing.T) {
	e, err := pebbledb.Open(pebbledb.Options{Dir: t.TempDir()})
	require.NoError(t, err)
	b := e.NewBatch()
	b.Put(engine.Default, []byte("b"), []byte("1"))
	require.NoError(t, b.Commit(false))
	m := newManager(t, memDir())
	r := testRegion("", "")
	require.NoError(t, m.Hold(testKey, r, e.NewSnapshot(), nil))
	b.Reset()
	b.Put(engine.Default, []byte("b"), []byte("2"))
	require.NoError(t, b.Commit(false))
	require.NoError(t, b.Close())
	first, meta := sent(t, m, testKey)
	require.Equal(t, CFMeta{engine.Default, 1, 2}, meta.CFs[0])
	open, err := m.OpenToSend(testKey)
	require.NoError(t, err)
	head, err := open.Next(nil)
	require.NoError(t, err)

	require.NoError(t, m.Hold(testKey, r, e.NewSnapshot(), nil)) // replaces the first one
	second, _ := sent(t, m, testKey)
	require.NotEqual(t, first, second)
	require.NoError(t, m.Delete(testKey, false))
	_, err = m.OpenToSend(testKey)
	require.ErrorIs(t, err, ErrNotFound)
	for err = nil; err == nil; {
		head, err = open.Next(head)
	}
	require.Equal(t, first, head)
	require.NoError(t, open.Close())

	require.NoError(t, m.Hold(testKey, r, e.NewSnapshot(), nil))
	require.NoError(t, m.Close())
	require.NoError(t, m.Hold(testKey, r, e.NewSnapshot(), nil)) // never sent
	_, err = m.OpenToSend(testKey)
	require.ErrorIs(t, err, ErrNotFound)
	require.NoError(t, e.Close(), "no snapshot is open")
}
