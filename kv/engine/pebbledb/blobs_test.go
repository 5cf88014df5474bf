package pebbledb_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
)

// Wherever a blob file is damaged, a read returns the right value or an error, and the engine survives.
// Pebble alone panics if the footer is damaged.
func TestDamagedBlobFile(t *testing.T) {
	fs := vfs.NewCrashableMem()
	d := &damagedDB{t: t}
	d.fill(fs, ".blob")
	path, size := newest(t, fs, "", ".blob")
	changes := map[string]func([]byte) []byte{
		"cut":   func(data []byte) []byte { return data[:size/2] },
		"short": func(data []byte) []byte { return data[:10] },
		"empty": func([]byte) []byte { return nil },
	}
	for i := range 30 {
		at := (size - 1) * i / 29
		changes[fmt.Sprintf("byte %d of %d", at, size)] = flip(at)
	}
	for _, at := range []int{38, 30, 20, 10} {
		changes[fmt.Sprintf("byte %d before the end", at)] = flip(size - at)
	}
	for name, change := range changes { // order-free
		t.Run(name, func(t *testing.T) {
			d := &damagedDB{t: t, disk: disturbed(t, fs, path, change)}
			d.open()
			damaged := 0
			for i := range 40 {
				got, err := d.get(i)
				if engine.IsCorruption(err) {
					require.ErrorContains(t, err, path)
					damaged++
					continue
				}
				require.NoError(t, err)
				require.Equal(t, d.value(i), got)
			}
			require.Equal(t, damaged > 0, d.told.Load() > 0)
			require.NoError(t, d.Close())
		})
	}
}

// A rewrite of a blob file may be the first to find its damage. The engine reports it, and continues.
func TestRewriteFindsDamage(t *testing.T) {
	fs := vfs.NewCrashableMem()
	d := &damagedDB{t: t}
	d.fill(fs, ".blob")
	path, size := newest(t, fs, "", ".blob")
	d.disk = disturbed(t, fs, path, flip(size/4))
	d.open()
	require.Eventually(t, func() bool {
		b := d.NewBatch()
		for i := 20; i < 40; i++ { // the damage is in the other half
			b.Put(engine.Default, d.key(i), d.value(i))
		}
		require.NoError(t, b.Commit(true))
		require.NoError(t, b.Close())
		d.Settled()
		return d.told.Load() > 0
	}, time.Minute, time.Millisecond)
	got, err := d.get(30)
	require.NoError(t, err)
	require.Equal(t, d.value(30), got)
	require.NoError(t, d.Close())
}

// Values that were overwritten at random free their space, even though the blob files also hold others.
func TestGarbageInBlobFilesIsFreed(t *testing.T) {
	opts := small(vfs.NewMem())
	opts.Compression = pebbledb.NoCompression
	db, err := pebbledb.Open(opts)
	require.NoError(t, err)
	db.SeparateValuesFrom(1000)
	const keys, size = 500, 4000
	rng, value := rand.New(rand.NewPCG(1, 1)), make([]byte, size)
	write := func(i int) {
		b := db.NewBatch()
		b.Put(engine.Default, fmt.Appendf(nil, "%06d", i), value)
		require.NoError(t, b.Commit(false))
		require.NoError(t, b.Close())
	}
	require.Equal(t, 1, db.UsualCompactions())
	for i := range keys {
		write(i)
	}
	for range 4 * keys {
		write(rng.IntN(keys))
	}
	require.Equal(t, 2, db.UsualCompactions(), "rewrites of blob files need a place of their own")
	require.Eventually(t, func() bool {
		write(rng.IntN(keys)) // a compaction may become useful only with the next flush
		return db.Metrics().TableBytes < keys*size*3/2
	}, time.Minute, time.Millisecond)
	require.NoError(t, db.Close())
}
