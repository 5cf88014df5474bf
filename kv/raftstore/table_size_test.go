package raftstore_test

import (
	"context"
	"fmt"
	"math/rand"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// largeRegion is the region [k, l) in pebble, filled with largePairs pairs of about 1 KiB.
type largeRegion struct {
	t    *testing.T
	opts pebbledb.Options
	db   *pebbledb.DB
}

const largePairs = 24_000

func largeKey(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }

func newLargeRegion(t *testing.T) *largeRegion {
	// ShortLived holds compactions back. If one ends between two probes, they disagree, and the region is read.
	r := &largeRegion{t: t, opts: pebbledb.Options{Dir: "db", FS: vfs.NewMem(), ShortLived: true}}
	r.flush()
	t.Cleanup(func() { require.NoError(t, r.db.Close()) })
	r.each(0, largePairs, 1, func(b engine.Batch, key []byte) { b.Put(engine.Default, key, make([]byte, 1024)) })
	r.flush()
	return r
}

// flush opens the engine again, which moves its memtables to tables.
func (r *largeRegion) flush() {
	if r.db != nil {
		require.NoError(r.t, r.db.Close())
	}
	var err error
	r.db, err = pebbledb.Open(r.opts)
	require.NoError(r.t, err)
}

// each commits a batch for each key, and uses it again, as the apply worker does.
func (r *largeRegion) each(from, to, step int, write func(b engine.Batch, key []byte)) {
	b := r.db.NewBatch()
	for i := from; i < to; i += step {
		write(b, largeKey(i))
		require.NoError(r.t, b.Commit(false))
		b.Reset()
	}
	require.NoError(r.t, b.Close())
}

// measure returns the result of a measurement, and what it has cost.
func (r *largeRegion) measure(exact bool, maxSize uint64) (found machine.Measured, cost int) {
	mail, err := (&raftstore.Disk{Data: r.db}).RunJob(machine.MeasureRegion{
		Region: &metapb.Region{StartKey: []byte("k"), EndKey: []byte("l")}, Exact: exact,
		Limits: machine.SplitLimits{MaxSize: maxSize, SplitSize: maxSize / 2, MaxKeys: 1e6, SplitKeys: 5e5, Batch: 3},
	}, func(n int) error {
		cost += n
		return nil
	})
	require.NoError(r.t, err)
	return mail.(machine.Measured), cost
}

// A count reads only the ends of a region, unless the properties of the tables would mislead. Either way, it
// is within a tenth of the true size.
func TestSizeComesFromTheTables(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	put := func(b engine.Batch, key []byte) { b.Put(engine.Default, key, make([]byte, 1024)) }
	putAfter := func(b engine.Batch, key []byte) { put(b, append(key, '+')) }
	remove := func(b engine.Batch, key []byte) { b.Delete(engine.Default, key) }
	removeRange := func(b engine.Batch, key []byte) { b.DeleteRange(engine.Default, key, largeKey(18_000)) }
	shorten := func(b engine.Batch, key []byte) { b.Put(engine.Default, key, nil) }
	lock := func(b engine.Batch, key []byte) { b.Put(engine.Lock, key, make([]byte, 1024)) }
	neighbor := func(b engine.Batch, key []byte) {
		putAfter(b, key)
		value := make([]byte, 1024)
		random.Read(value)
		b.Put(engine.Default, append([]byte("l"), key...), value)
	}
	for _, c := range []struct {
		name           string
		from, to, step int
		write          func(engine.Batch, []byte)
		fromTables     bool
	}{
		{"unchanged", 0, 0, 1, nil, true},
		{"a quarter is overwritten", 0, largePairs, 4, put, true},
		{"new keys in the middle", 9000, 15_000, 1, putAfter, true},
		{"a few locks", 0, 1000, 1, lock, true},
		{"a few deletes", 0, largePairs, 50, remove, true},
		{"the middle is deleted", 6000, 18_000, 1, remove, false},
		{"the middle is deleted as a range", 6000, 6001, 1, removeRange, false},
		{"the beginning has shorter values", 0, 12_000, 1, shorten, false},
		{"a neighbor does not compress", 0, 6000, 1, neighbor, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newLargeRegion(t)
			r.each(c.from, c.to, c.step, c.write)
			for _, where := range []string{"in memory", "in tables"} {
				exact, whole := r.measure(true, 1<<30)
				found, cost := r.measure(false, 1<<30)
				require.InEpsilon(t, exact.Size, found.Size, 0.1, where)
				require.InEpsilon(t, exact.Count, found.Count, 0.1, where)
				if c.fromTables {
					require.Less(t, cost, whole/3, where)
				}
				r.flush()
			}
		})
	}
}

// Only a count of the keys decides on a split.
func TestRegionsNearTheirLimitAreRead(t *testing.T) {
	r := newLargeRegion(t)
	const size = largePairs * (7 + 1024)
	for maxSize, splits := range map[uint64]int{size: 1, size + 1: 0} {
		found, _ := r.measure(false, maxSize)
		require.EqualValues(t, size, found.Size)
		require.EqualValues(t, largePairs, found.Count)
		require.Len(t, found.Keys, splits)
	}
}

func TestAnExactCountIgnoresTheTables(t *testing.T) {
	r := newLargeRegion(t)
	r.each(12_000, 12_500, 1, func(b engine.Batch, key []byte) { b.Delete(engine.Default, key) })
	estimate, _ := r.measure(false, 1<<30)
	estimate.Task.Exact = true
	require.EqualValues(t, largePairs-500, measure(t, &raftstore.Disk{Data: r.db}, estimate.Task).Count)
}

// A probe takes too long for a store with a small CPU quota to do it without a rest.
func TestProbesKeepTheirPace(t *testing.T) {
	const locks = 10
	r := newLargeRegion(t)
	r.each(0, locks, 1, func(b engine.Batch, key []byte) { b.Put(engine.Lock, key, []byte("lock")) })
	var steps []int
	mail, err := (&raftstore.Disk{Data: r.db}).RunJob(machine.MeasureRegion{
		Region: &metapb.Region{}, Background: true, Limits: machine.SplitLimits{MaxSize: 1 << 30, MaxKeys: 1e6},
	}, func(n int) error {
		steps = append(steps, n)
		return nil
	})
	require.NoError(t, err)
	require.False(t, mail.(machine.Measured).Failed)
	require.Less(t, len(steps), 100, "only the probes are read")
	require.Less(t, slices.Max(steps), 70<<10)
	small := slices.DeleteFunc(steps, func(n int) bool { return n > 1<<10 })
	require.GreaterOrEqual(t, len(small), locks-1, "released locks may lie between any two locks")
}

// The pace refuses when the store stops, and the stop must not wait for a slow disk.
func TestProbesEndWhenTheirPaceRefuses(t *testing.T) {
	r := newLargeRegion(t)
	data := &countedProbes{DB: r.db}
	mail, err := (&raftstore.Disk{Data: data}).RunJob(machine.MeasureRegion{
		Region: &metapb.Region{}, Limits: machine.SplitLimits{MaxSize: 1 << 30, MaxKeys: 1e6},
	}, func(int) error { return context.Canceled })
	require.NoError(t, err)
	require.True(t, mail.(machine.Measured).Failed)
	require.Zero(t, data.completed)
}

// countedProbes counts the probes that have read all their pairs, and so ask for the tables' properties.
type countedProbes struct {
	*pebbledb.DB
	completed int
}

func (c *countedProbes) Stored(cf engine.CF, r engine.Range) (engine.Stored, error) {
	c.completed++
	return c.DB.Stored(cf, r)
}
