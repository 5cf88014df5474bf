package pebbledb

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/internal/newest"
	"github.com/shoal-kv/shoal/kv/keys"
)

// cachedDB is an engine with a cache of newest changes, whose keys have numbers.
type cachedDB struct {
	*DB
	t  *testing.T
	ts atomic.Uint64
}

// openCached writes each key several times.
func openCached(t *testing.T, limit, count, versions int) *cachedDB {
	db, err := Open(Options{Dir: "/db", FS: vfs.NewMem(), MemTableBytes: 256 << 10, NewestCacheBytes: limit})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	d := &cachedDB{DB: db, t: t}
	d.write(func(b engine.Batch) {
		for i := range count * versions {
			b.Put(engine.Write, recordKey(i%count, d.ts.Add(1)), d.record(keys.KindPut))
		}
	})
	return d
}

func nthKey(i int) []byte { return keys.SplitKey(recordKey(i, 0)) }

func (d *cachedDB) record(kind keys.Kind) []byte {
	w := keys.Write{Kind: kind, StartTS: d.ts.Add(1)}
	if kind == keys.KindPut && w.StartTS%5 > 0 {
		w.Value = fmt.Append(nil, w.StartTS)
	}
	return w.AppendTo(nil)
}

func (d *cachedDB) write(fill func(engine.Batch)) {
	b := d.NewBatch()
	fill(b)
	assert.NoError(d.t, firstError(b.Commit(false), b.Close()))
}

// each visits the records of a range in a snapshot.
func (d *cachedDB) each(snap engine.Snapshot, r keyrange.Range, visit func(key, value []byte)) {
	it, err := snap.NewIterator(engine.Write, engine.IterOptions{Lower: r.Start, Upper: r.End})
	assert.NoError(d.t, err)
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		visit(it.Key(), it.Value())
	}
	assert.NoError(d.t, it.Close())
}

// compare checks the run with which the scan of a range begins, and returns the number of its known changes.
// It asks for a page if there is no such run.
func (d *cachedDB) compare(snap engine.Snapshot, r keyrange.Range, reverse bool) (known int) {
	view := newest.Of(snap)
	run, ok := view.First(r, reverse)
	if !ok {
		view.Missed(keyrange.Range{Start: r.Start})
		return 0
	}
	want := make(map[string]string)
	d.each(snap, run.Range, func(stored, value []byte) {
		key, ts, _ := keys.SplitVersion(stored)
		w, _ := keys.DecodeWrite(value)
		if want[string(key)] == "" && (w.Kind == keys.KindPut || w.Kind == keys.KindDelete) {
			want[string(key)] = fmt.Sprint(ts, w.StartTS, w.Kind == keys.KindDelete, w.Value == nil, w.Value)
		}
	})
	var order [][]byte
	for i := range run.Len() {
		c, isKnown := run.At(i)
		if isKnown {
			known++
			require.Equal(d.t, want[string(c.Key)], fmt.Sprint(c.CommitTS, c.StartTS, c.Deleted, c.Value == nil, c.Value))
		}
		require.Equal(d.t, c.Key, keys.EncodeBytes(nil, c.User))
		require.True(d.t, r.Contains(c.Key) && run.Contains(c.Key))
		delete(want, string(c.Key))
		order = append(order, c.Key)
	}
	if reverse {
		slices.Reverse(order)
	}
	require.True(d.t, slices.IsSortedFunc(order, bytes.Compare))
	require.Empty(d.t, want, "the run lacks keys")
	run.Used(known)
	return known
}

// scan is compare in a new snapshot, from a key on.
func (d *cachedDB) scan(from int) (known int) {
	snap := d.NewSnapshot()
	defer snap.Close()
	return d.compare(snap, keyrange.Range{Start: nthKey(from)}, false)
}

// change makes a random change near a key, in one of the ways in which an engine's records can change.
func (d *cachedDB) change(rng *rand.Rand, i int) {
	near := keyrange.Range{Start: nthKey(i), End: nthKey(i + 3)}
	switch n := rng.IntN(200); {
	case n == 0:
		d.write(func(b engine.Batch) { b.DeleteRange(engine.Write, recordKey(i, rng.Uint64N(d.ts.Load())), near.End) })
	case n == 1: // a raft snapshot
		s, err := d.Stage(map[engine.CF]engine.Range{engine.Write: engine.Range(near)})
		assert.NoError(d.t, err)
		assert.NoError(d.t, s.Put(engine.Write, recordKey(i, d.ts.Add(1)), d.record(keys.KindPut)))
		assert.NoError(d.t, firstError(s.Finish(), s.Commit(nil)))
	case n == 2 && rng.IntN(4) == 0: // a bulk load
		table, err := d.NewTable(engine.Write)
		assert.NoError(d.t, err)
		name := fmt.Sprint("t", d.ts.Add(1))
		assert.NoError(d.t, firstError(table.Put(recordKey(i, d.ts.Add(1)), d.record(keys.KindPut)), table.Finish(name)))
		assert.NoError(d.t, d.AddTables([]string{name}, nil))
	case n < 12: // gc, and records that become rollbacks
		snap := d.NewSnapshot()
		defer snap.Close()
		d.write(func(b engine.Batch) {
			d.each(snap, keyrange.Prefix(near.Start), func(key, _ []byte) {
				if n := rng.IntN(16); n < 4 {
					b.Delete(engine.Write, key)
				} else if n == 4 {
					b.Put(engine.Write, key, d.record(keys.KindRollback))
				}
			})
		})
	default:
		ts := d.ts.Add(1) - []uint64{0, 0, 0, rng.Uint64N(1000)}[rng.IntN(4)]
		d.write(func(b engine.Batch) {
			b.Put(engine.Write, recordKey(i, ts), d.record(keys.Kind("PPPDLR"[rng.IntN(6)])))
		})
	}
}

func randomRange(rng *rand.Rand, count int) keyrange.Range {
	from := rng.IntN(count)
	return keyrange.Range{
		Start: [][]byte{nil, nthKey(from), nthKey(from), nthKey(from)}[rng.IntN(4)],
		End:   [][]byte{nil, nthKey(from + 1 + rng.IntN(40)), nthKey(from + 1)}[rng.IntN(3)],
	}
}

// T38: the cache shows what a snapshot has, also an old one, across writes, gc, deleted ranges and ingests.
func TestNewestChangesAgainstTheEngine(t *testing.T) {
	const count = 300
	d, rng, known := openCached(t, 1<<20, count-50, 4), rand.New(rand.NewPCG(1, 2)), 0
	snaps := []engine.Snapshot{d.NewSnapshot(), d.NewSnapshot(), d.NewSnapshot()}
	for range 3000 {
		d.change(rng, rng.IntN(count))
		at := []int{0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 2}[rng.IntN(11)] // the last one gets old
		require.NoError(t, snaps[at].Close())
		snaps[at] = d.NewSnapshot()
		known += d.compare(snaps[rng.IntN(3)], randomRange(rng, count), rng.IntN(2) == 0)
	}
	for _, snap := range snaps {
		require.NoError(t, snap.Close())
	}
	require.Greater(t, known, 10_000)
}

// T38: the same while two writers change their own keys at the same time.
func TestNewestChangesBesideWriters(t *testing.T) {
	const half = 100
	d, rng := openCached(t, 1<<20, 2*half, 4), rand.New(rand.NewPCG(1, 2))
	var writers sync.WaitGroup
	defer writers.Wait()
	turns := make(chan struct{}, 8) // or the writers would remove each page before a scan finds it
	defer close(turns)
	for n := range 2 {
		writers.Go(func() {
			own := rand.New(rand.NewPCG(3, uint64(n)))
			for range turns {
				d.change(own, n*half+own.IntN(half-3))
			}
		})
	}
	for known := 0; known < 10_000; {
		turns <- struct{}{}
		snap := d.NewSnapshot()
		known += d.compare(snap, randomRange(rng, 2*half), rng.IntN(2) == 0)
		require.NoError(t, snap.Close())
	}
}

func TestKeysWithoutOldVersionsGetNoPage(t *testing.T) {
	d := openCached(t, 1<<20, 1000, 1)
	for i := range 1000 {
		require.Zero(t, d.scan(i))
	}
	require.Zero(t, d.Metrics().NewestBytes)
	require.EqualValues(t, 1000, d.Metrics().NewestMisses)
}

func TestTheCacheOfNewestChangesKeepsItsLimit(t *testing.T) {
	const limit = 100 << 10
	d := openCached(t, limit, 2000, 2)
	for i := range 2000 {
		d.scan(i)
		require.LessOrEqual(t, d.newest.Stats().Bytes, uint64(limit))
	}
	require.Greater(t, d.newest.Stats().Bytes, uint64(limit/2))
}

func TestAPageStaysOnlyWhileScansPayForItsWrites(t *testing.T) {
	d := openCached(t, 1<<20, 100, 2)
	writes := func(n int) {
		for range n {
			d.write(func(b engine.Batch) { b.Put(engine.Write, recordKey(95, d.ts.Add(1)), d.record(keys.KindPut)) })
		}
	}
	d.scan(0)
	for range 40 {
		writes(50)
		require.Equal(t, 10, d.scan(90))
	}
	writes(1100)
	require.Zero(t, d.Metrics().NewestBytes)
}
