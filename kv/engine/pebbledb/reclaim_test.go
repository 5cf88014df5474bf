package pebbledb_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// values is an engine with numbered keys and large values, and what it must contain.
type values struct {
	*pebbledb.DB
	t     *testing.T
	opts  pebbledb.Options
	rng   *rand.ChaCha8
	size  int
	model map[int][]byte
}

func openValues(t *testing.T, valueSize int, change func(*pebbledb.Options)) *values {
	v := &values{t: t, size: valueSize, rng: rand.NewChaCha8([32]byte{}), model: map[int][]byte{}}
	v.opts = pebbledb.Options{
		Dir: "/db", FS: vfs.NewMem(), SurviveDamage: true, OnFatal: func(err error) { t.Errorf("poisoned: %v", err) },
	}
	if change != nil {
		change(&v.opts)
	}
	v.open()
	t.Cleanup(func() { _ = v.Close() }) // some tests have closed it
	return v
}

func (v *values) open() {
	db, err := pebbledb.Open(v.opts)
	require.NoError(v.t, err)
	db.SeparateValues()
	v.DB = db
}

func (v *values) reopen() {
	require.NoError(v.t, v.Close())
	v.open()
}

func numbered(i int) []byte { return fmt.Appendf(nil, "%05d", i) }

func (v *values) write(change func(engine.Batch)) {
	b := v.NewBatch()
	change(b)
	b.Put(engine.Local, []byte("applied"), nil) // as in a store
	require.NoError(v.t, b.Commit(false))
	require.NoError(v.t, b.Close())
}

func (v *values) newValue(i int) []byte {
	v.model[i] = make([]byte, v.size)
	_, _ = v.rng.Read(v.model[i])
	return v.model[i]
}

// fill writes the keys of [from, to), and flushes them.
func (v *values) fill(from, to int) {
	v.write(func(b engine.Batch) {
		for i := from; i < to; i++ {
			b.Put(engine.Default, numbered(i), v.newValue(i))
		}
	})
	require.NoError(v.t, v.FlushNow())
}

func (v *values) forget(from, to int) {
	maps.DeleteFunc(v.model, func(i int, _ []byte) bool { return from <= i && i < to })
}

func (v *values) deleteRange(from, to int) {
	v.forget(from, to)
	v.write(func(b engine.Batch) { b.DeleteRange(engine.Default, numbered(from), numbered(to)) })
}

func (v *values) deleteKeys(from, to int) {
	v.forget(from, to)
	v.write(func(b engine.Batch) {
		for i := from; i < to; i++ {
			b.Delete(engine.Default, numbered(i))
		}
	})
}

// replace ingests [from, to) with only its first key, like the snapshot of a region that has shrunk.
func (v *values) replace(from, to int) {
	v.forget(from, to)
	s, err := v.Stage(map[engine.CF]engine.Range{engine.Default: {Start: numbered(from), End: numbered(to)}})
	require.NoError(v.t, err)
	require.NoError(v.t, s.Put(engine.Default, numbered(from), v.newValue(from)))
	require.NoError(v.t, s.Finish())
	require.NoError(v.t, s.Commit(nil))
}

// settle waits until the engine has nothing more to do, and compares its content.
func (v *values) settle() {
	require.Eventually(v.t, v.Settled, time.Minute, time.Millisecond, "an idle engine stops writing")
	v.compare()
}

func (v *values) compare() {
	s := v.NewSnapshot()
	it, err := s.NewIterator(engine.Default, engine.IterOptions{})
	require.NoError(v.t, err)
	ok := it.SeekGE(nil)
	for _, i := range slices.Sorted(maps.Keys(v.model)) {
		require.True(v.t, ok && bytes.Equal(it.Key(), numbered(i)) && bytes.Equal(it.Value(), v.model[i]), "key %d", i)
		ok = it.Next()
	}
	require.False(v.t, ok)
	require.NoError(v.t, it.Close())
	require.NoError(v.t, s.Close())
}

// stored returns the size of the tables and blob files, in values.
func (v *values) stored() int { return int(v.Metrics().TableBytes) / v.size }

func (v *values) blobFiles() (paths []string) {
	names, err := v.opts.FS.List("/db")
	require.NoError(v.t, err)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if strings.HasSuffix(name, ".blob") {
			paths = append(paths, "/db/"+name)
		}
	}
	return paths
}

// The space of deleted data becomes free without further writes, however it was deleted and wherever it lies.
func TestIdleEngineFreesDeletedData(t *testing.T) {
	for how, remove := range map[string]func(*values, int, int){
		"a range": (*values).deleteRange, "keys": (*values).deleteKeys, "an ingest": (*values).replace,
		"before a restart": func(v *values, from, to int) { v.deleteKeys(from, to); v.reopen() },
	} {
		for _, noBlobs := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, no blob files: %t", how, noBlobs), func(t *testing.T) {
				v := openValues(t, 128<<10, func(o *pebbledb.Options) { o.NoBlobFiles = noBlobs })
				v.fill(0, 48)
				require.Equal(t, noBlobs, len(v.blobFiles()) == 0)
				require.NoError(t, v.Compact(t.Context())) // to the last level
				v.fill(48, 64)
				remove(v, 4, 60)
				v.settle()
				require.LessOrEqual(t, v.stored(), len(v.model)+1)
			})
		}
	}
}

// The engine needs no call for that.
func TestDeletesWakeTheEngine(t *testing.T) {
	size.OnlyFull(t)
	v := openValues(t, 128<<10, nil)
	v.fill(0, 64)
	v.settle()
	v.deleteRange(0, 64)
	require.Eventually(t, func() bool { return v.stored() == 0 }, time.Minute, 10*time.Millisecond)
}

// Deleted data stays while a snapshot shows it, and becomes free afterwards.
func TestSnapshotDelaysReclaiming(t *testing.T) {
	v := openValues(t, 128<<10, nil)
	v.fill(0, 64)
	snap, want := v.NewSnapshot(), v.model[7]
	v.deleteRange(0, 64)
	require.NoError(t, v.FlushNow())
	v.Settled()
	got, err := snap.Get(engine.Default, numbered(7))
	require.NoError(t, err)
	require.True(t, bytes.Equal(want, got))
	require.NoError(t, snap.Close())
	v.settle()
	require.Zero(t, v.stored())
}

// Little garbage is not worth a flush or a compaction, and released locks are not taken for deleted values.
func TestLittleGarbageStays(t *testing.T) {
	v := openValues(t, 128<<10, func(o *pebbledb.Options) { o.NoBlobFiles = true })
	v.fill(0, 64)
	require.NoError(t, v.Compact(t.Context()))
	v.deleteKeys(0, 3)
	v.write(func(b engine.Batch) {
		for i := range 1000 {
			b.Delete(engine.Lock, numbered(i))
		}
	})
	before := v.Metrics()
	v.settle()
	require.Equal(t, before.Flushes, v.Metrics().Flushes)
	require.Equal(t, 64, v.stored())

	require.NoError(t, v.Compact(t.Context()))
	require.Equal(t, 61, v.stored(), "an administrator frees the rest")
}

// On a full disk other compactions wait, but those that free space run, even for little garbage.
func TestFullDiskIsFreed(t *testing.T) {
	for _, noBlobs := range []bool{false, true} {
		full, room := new(atomic.Bool), new(atomic.Bool)
		v := openValues(t, 64<<10, func(o *pebbledb.Options) {
			o.NoBlobFiles, o.MayCompact, o.MayReclaim = noBlobs, func() bool { return !full.Load() }, room.Load
		})
		v.fill(0, 32)
		full.Store(true)
		v.SetFull(true)
		v.deleteKeys(0, 8)
		require.ErrorContains(t, v.Compact(t.Context()), "no room")
		require.Equal(t, 32, v.stored())
		room.Store(true)
		require.Eventually(t, func() bool {
			v.EndCompactionPause()
			return !v.Settled() && v.stored() == 24 // it keeps watching while the disk is full
		}, time.Minute, time.Millisecond)
		v.compare()
	}
}

// The average value is small here, so only a look at the deleted keys shows that they free much.
func TestFewLargeValuesAmongManySmallOnesAreFreed(t *testing.T) {
	for _, noBlobs := range []bool{false, true} {
		v := openValues(t, 128<<10, func(o *pebbledb.Options) { o.NoBlobFiles = noBlobs })
		large := func(i int) bool { return i%100 == 50 }
		v.write(func(b engine.Batch) {
			for i := range 4000 {
				if v.model[i] = []byte("small"); large(i) {
					v.newValue(i)
				}
				b.Put(engine.Default, numbered(i), v.model[i])
			}
		})
		require.NoError(t, v.FlushNow())
		require.Equal(t, 40, v.stored())
		for i := 50; i < 4000; i += 100 {
			v.deleteKeys(i, i+1)
		}
		v.settle()
		require.Zero(t, v.stored(), "no blob files: %t", noBlobs)
	}
}

// A deleted range frees its large values, although most pairs of their table remain.
func TestARangeOfLargeValuesBesideManySmallOnesIsFreed(t *testing.T) {
	for _, c := range []struct {
		noBlobs bool
		keys    int // that the range has; the engine does not count more than 2048 of them
	}{{false, 40}, {true, 40}, {false, 2100}} {
		v := openValues(t, 128<<10, func(o *pebbledb.Options) { o.NoBlobFiles = c.noBlobs })
		v.write(func(b engine.Batch) {
			for i := range 10 * c.keys {
				if v.model[i] = []byte("small"); c.keys-40 <= i && i < c.keys {
					v.newValue(i)
				}
				b.Put(engine.Default, numbered(i), v.model[i])
			}
		})
		require.NoError(t, v.FlushNow())
		require.GreaterOrEqual(t, v.stored(), 40)
		v.deleteRange(0, c.keys)
		v.settle()
		require.LessOrEqual(t, v.stored(), 1, "%+v", c)
	}
}

// A compaction that does not fit lets a smaller one pass, and is not repeated in each pass.
func TestSmallCompactionsPassOneThatDoesNotFit(t *testing.T) {
	var refused atomic.Int64
	v := openValues(t, 64<<10, func(o *pebbledb.Options) {
		o.NoBlobFiles, o.MayReclaim = true, func() bool { refused.Add(1); return false }
	})
	for _, keys := range [][2]int{{0, 32}, {100, 105}} { // two tables of the last level
		s, err := v.Stage(map[engine.CF]engine.Range{engine.Default: {Start: numbered(keys[0]), End: numbered(keys[1])}})
		require.NoError(t, err)
		for i := keys[0]; i < keys[1]; i++ {
			require.NoError(t, s.Put(engine.Default, numbered(i), v.newValue(i)))
		}
		require.NoError(t, s.Finish())
		require.NoError(t, s.Commit(nil))
	}
	v.SetFull(true)
	v.replace(8, 16)    // the larger garbage, in a table whose rest does not fit
	v.replace(100, 105) // the smaller one
	// Pebble counts the tombstones in the background, so either compaction may be tried first.
	require.Eventually(t, func() bool { return !v.Settled() && v.stored() <= 34 && refused.Load() > 0 },
		time.Minute, time.Millisecond)
	v.Settled()
	before := refused.Load()
	for range 10 {
		v.Settled()
	}
	require.Less(t, refused.Load()-before, int64(5))
	v.compare()
}

// Compact frees overwritten values, and moves the values of blob files into tables if these are turned off.
func TestCompact(t *testing.T) {
	v := openValues(t, 64<<10, nil)
	v.fill(0, 32)
	v.fill(0, 4)
	require.NoError(t, v.Compact(t.Context()))
	require.Equal(t, 32, v.stored())

	v.opts.NoBlobFiles = true
	v.reopen()
	require.NoError(t, v.Compact(t.Context()))
	require.Eventually(t, func() bool { return len(v.blobFiles()) == 0 }, time.Minute, time.Millisecond)
	v.compare()

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, v.Compact(ended), context.Canceled)
	require.NoError(t, v.Close())
	require.ErrorIs(t, v.Compact(t.Context()), engine.ErrClosed)
}

// A compaction may be canceled while it waits for its permission. The engine goes on, and so do later ones.
func TestCancelAWaitingCompaction(t *testing.T) {
	v := openValues(t, 64<<10, nil)
	v.fill(0, 8)
	require.NoError(t, v.Compact(t.Context()))
	v.settle()

	v.HoldCompactions(true)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- v.Compact(ctx) }()
	require.Eventually(t, v.CompactionWaits, time.Minute, time.Millisecond)
	cancel()
	require.ErrorIs(t, <-result, context.Canceled)
	v.HoldCompactions(false)
	require.Eventually(t, func() bool { return !v.CompactionWaits() }, time.Minute, time.Millisecond)

	v.deleteKeys(0, 4)
	require.NoError(t, v.Compact(t.Context()))
	require.Equal(t, 4, v.stored())
	v.compare()
}

// After a range was cut out of a table, pebble alone rewrites the table's blob file without end.
func TestNoEndlessRewriteAfterHealing(t *testing.T) {
	for _, restart := range []bool{false, true} {
		v := openValues(t, 4<<10, nil)
		v.fill(0, 2000)
		require.NoError(t, v.Compact(t.Context()))
		v.SuspectAll()
		v.replace(10, 1990)
		if restart {
			v.reopen()
		}
		v.settle()
		rewrites, _ := v.Rewrites()
		require.LessOrEqual(t, rewrites, uint64(3))
		require.LessOrEqual(t, v.stored(), len(v.model)+2)
	}
}

// A damaged blob file is rewritten when its damaged values are deleted, and so are the other files.
func TestDeadDamageBlocksNoRewrites(t *testing.T) {
	v := openValues(t, 128<<10, nil)
	v.fill(0, 32)
	v.fill(32, 64)
	v.deleteKeys(0, 8) // after a first rewrite, the blocks no longer have their positions as IDs
	require.NoError(t, v.Compact(t.Context()))
	require.NoError(t, v.Close())
	files := v.blobFiles()
	require.Len(t, files, 2)
	v.opts.FS = disturbed(t, v.opts.FS.(*vfs.MemFS), files[1], flip(12*v.size+v.size/2)) // key 20
	v.open()

	v.deleteKeys(8, 20)
	v.deleteKeys(23, 32)
	v.deleteKeys(32, 48)
	require.Eventually(t, func() bool { _, blocked := v.Rewrites(); return !v.Settled() && blocked },
		time.Minute, time.Millisecond, "the damaged value is still needed")
	require.Eventually(t, func() bool { return !v.Settled() && "/db/"+v.DamagedBlob() == files[1] },
		time.Minute, time.Millisecond)
	v.replace(20, 21) // the repair
	v.settle()
	require.Empty(t, v.DamagedBlob())
	require.LessOrEqual(t, v.stored(), len(v.model)*5/4)
	require.Eventually(t, func() bool { return !slices.Contains(v.blobFiles(), files[1]) }, time.Minute, time.Millisecond)
}

// Open names a missing blob file. If the file vanishes later, reads report damage.
func TestMissingBlobFile(t *testing.T) {
	v := openValues(t, 8<<10, nil)
	v.fill(0, 8)
	v.reopen()
	path := v.blobFiles()[0]
	require.NoError(t, v.opts.FS.Remove(path))
	s := v.NewSnapshot()
	_, err := s.Get(engine.Default, numbered(1))
	require.True(t, engine.IsCorruption(err))
	require.ErrorContains(t, err, path)
	require.NoError(t, s.Close())
	require.NoError(t, v.Close())

	for range 2 { // the first attempt leaves the directory unlocked
		_, err = pebbledb.Open(v.opts)
		require.ErrorContains(t, err, path+" is missing")
	}
}

// Whatever was written, deleted, ingested and healed, the engine has the right content, and comes to rest.
func TestIdleMeansNoWrites(t *testing.T) {
	const keys = 600
	for seed := range uint64(size.Pick(3, 20)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		v := openValues(t, 4<<10, func(o *pebbledb.Options) { o.MemTableBytes = 256 << 10 })
		for range 25 {
			from := rng.IntN(keys)
			to := from + 1 + rng.IntN(keys-from)
			[]func(){
				func() { v.fill(from, to) },
				func() { v.fill(0, to) },
				func() { v.deleteKeys(from, to) },
				func() { v.deleteRange(from, to) },
				func() { v.replace(from, to) },
				func() { v.SuspectAll(); v.replace(from, to) },
				func() { v.Settled() },
				func() { require.NoError(t, v.Compact(t.Context()), "seed %d", seed) },
				v.reopen,
			}[rng.IntN(9)]()
			v.compare()
		}
		v.settle()
		before := v.Metrics()
		v.settle()
		after := v.Metrics()
		require.Equal(t, []uint64{before.LogBytes, before.Flushes, before.Compactions},
			[]uint64{after.LogBytes, after.Flushes, after.Compactions}, "seed %d", seed)
		require.NoError(t, v.Close())
	}
}
