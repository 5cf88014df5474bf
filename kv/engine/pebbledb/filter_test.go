package pebbledb

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
)

func recordKey(i int, ts uint64) []byte {
	return keys.Version(keys.EncodeBytes(nil, fmt.Appendf(nil, "key-%06d", i)), ts)
}

// openWithoutPrefixes opens a directory as releases up to 0.4.0 do.
func openWithoutPrefixes(t *testing.T, fs vfs.FS) *pebble.DB {
	o := &pebble.Options{FS: fs, FormatMajorVersion: diskFormat, DisableAutomaticCompactions: true}
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	db, err := pebble.Open("/db", o)
	require.NoError(t, err)
	return db
}

// Even keys are in a table with a filter of whole keys, and odd keys in one with a filter of prefixes.
func TestBothKindsOfFilterShowEveryKey(t *testing.T) {
	const n = 2000
	fs := vfs.NewMem()
	fill := func(db *pebble.DB, first int) {
		for i := first; i < n; i += 2 {
			for _, ts := range []uint64{10, 20, 30} {
				require.NoError(t, db.Set(appendKey(nil, engine.Write, recordKey(i, ts)), []byte("v"), pebble.NoSync))
			}
		}
		require.NoError(t, db.Flush())
	}
	earlier := openWithoutPrefixes(t, fs)
	fill(earlier, 0)
	require.NoError(t, earlier.Close())

	d, err := Open(Options{Dir: "/db", FS: fs})
	require.NoError(t, err)
	d.checked.Store(false) // no compaction joins the tables
	fill(d.pdb, 1)
	snap := d.NewSnapshot()
	it, err := snap.NewIterator(engine.Write, engine.IterOptions{KeyByKey: true})
	require.NoError(t, err)
	for i := range n {
		require.True(t, it.SeekGE(recordKey(i, 25)), i)
		require.Equal(t, recordKey(i, 20), it.Key())
	}
	require.Greater(t, d.pdb.Metrics().Filter.Hits, int64(n*45/100), "searches for even keys skip the new table")
	for i := range n {
		value, err := snap.Get(engine.Write, recordKey(i, 10))
		require.NoError(t, err)
		require.NotNil(t, value, i)
	}
	scan, err := snap.NewIterator(engine.Write, engine.IterOptions{})
	require.NoError(t, err)
	valid := scan.SeekGE(nil)
	for i := range n { // NextPrefix stops within the keys of the old table
		require.True(t, valid)
		require.Equal(t, recordKey(i, 30), scan.Key())
		valid = scan.SeekGE(append(recordKey(i, 0), 0))
	}
	require.False(t, valid)
	require.NoError(t, firstError(scan.Close(), firstError(it.Close(), snap.Close())))
	require.NoError(t, d.Close())

	earlier = openWithoutPrefixes(t, fs)
	for i := range n {
		_, closer, err := earlier.Get(appendKey(nil, engine.Write, recordKey(i, 20)))
		require.NoError(t, err, i)
		require.NoError(t, closer.Close())
	}
	require.NoError(t, earlier.Close())
}

// Pebble requires that keys sort like their prefixes, whatever bytes a raw client writes.
func FuzzPrefixesKeepTheOrder(f *testing.F) {
	f.Add(recordKey(1, 5), recordKey(1, 6)[:20])
	f.Add(recordKey(1, 5), recordKey(1, 5)[:17])
	f.Fuzz(func(t *testing.T, a, b []byte) {
		a, b = appendKey(nil, engine.Write, a), appendKey(nil, engine.Write, b)
		ofA, ofB := a[:prefixLen(a)], b[:prefixLen(b)]
		require.False(t, hasSuffix(ofA))
		if !bytes.Equal(ofA, ofB) {
			require.Equal(t, bytes.Compare(a, b), bytes.Compare(ofA, ofB))
		}
	})
}
