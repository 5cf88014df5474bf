package ttlgc

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// hooked lets a test intercept a worker's writes.
type hooked struct {
	storage.Storage
	hook atomic.Pointer[func(batch []storage.Modify, write func(), done func(error))]
	// upkeep counts the writes that are marked as such.
	upkeep atomic.Int64
}

// onWrite makes fn answer writes. fn may call write to perform them.
func (h *hooked) onWrite(fn func(batch []storage.Modify, write func(), done func(error))) {
	h.hook.Store(&fn)
}

func (h *hooked) Write(ctx context.Context, at storage.Target, term uint64, batch []storage.Modify, done func(error)) {
	if at.Upkeep {
		h.upkeep.Add(1)
	}
	write := func() { h.Storage.Write(ctx, at, term, batch, done) }
	if fn := h.hook.Load(); fn != nil {
		(*fn)(batch, write, done)
		return
	}
	write()
}

// bed is a worker over one region, and a wall clock that shows now.
type bed struct {
	t       *testing.T
	storage *hooked
	now     atomic.Int64
	full    atomic.Bool
	regions atomic.Pointer[[]*metapb.Region]
	worker  *Worker
	metrics *prometheus.Registry
}

func newBed(t *testing.T, interval time.Duration) *bed {
	e := memdb.New()
	s := standalone.New(e, standalone.Options{})
	b := &bed{t: t, storage: &hooked{Storage: s}, metrics: prometheus.NewRegistry()}
	b.now.Store(1000)
	b.lead(standalone.RegionID)
	b.worker = Start(Options{
		Storage: b.storage, Leading: func() []*metapb.Region { return *b.regions.Load() },
		Wall:     func() time.Time { return time.Unix(b.now.Load(), 0) },
		Full:     func(*metapb.Region) bool { return b.full.Load() },
		Layout:   func() keyspace.Layout { return keyspace.V1TTL },
		Interval: interval, Logger: zap.NewNop(), Metrics: b.metrics,
	})
	t.Cleanup(func() {
		b.worker.Close()
		s.Close()
		require.NoError(t, e.Close())
	})
	return b
}

// lead sets the regions that the store leads.
func (b *bed) lead(ids ...uint64) {
	var led []*metapb.Region
	for _, id := range ids {
		led = append(led, &metapb.Region{Id: id})
	}
	b.regions.Store(&led)
}

func put(cf engine.CF, key string, expiry uint64) storage.Modify {
	return storage.Modify{Op: storage.Put, CF: cf, Key: []byte(key), Value: keys.AppendRawValue(nil, []byte("v"), expiry)}
}

func (b *bed) write(batch ...storage.Modify) {
	require.NoError(b.t, storage.Apply(context.Background(), b.storage.Storage, storage.Target{}, 0, batch))
}

// stored lists the keys in the engine, those of expired values too.
func (b *bed) stored(cf engine.CF) (found []string) {
	snap, err := storage.Snap(context.Background(), b.storage, storage.Target{})
	require.NoError(b.t, err)
	it, err := snap.NewIterator(cf, engine.IterOptions{KeyOnly: true})
	require.NoError(b.t, err)
	for ok := it.SeekGE(nil); ok; ok = it.Next() {
		found = append(found, string(it.Key()))
	}
	require.NoError(b.t, it.Close())
	require.NoError(b.t, snap.Close())
	return found
}

// metric reads a metric's value.
func (b *bed) metric(name string, label ...string) (sum float64) {
	families, err := b.metrics.Gather()
	require.NoError(b.t, err)
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == name && (len(label) == 0 || m.Label[0].GetValue() == label[0]) {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

func TestAPassIsUpkeep(t *testing.T) {
	b := newBed(t, time.Hour)
	b.write(put(engine.Default, "expired", 500))
	require.Zero(t, b.worker.Pass(t.Context()))
	require.Positive(t, b.storage.upkeep.Load())
}

// As time passes, exactly the expired values are deleted, over many pages and all column families.
func TestPassTakesWhatHasExpired(t *testing.T) {
	b := newBed(t, time.Hour)
	const n = 2*pageRows + 3
	for i := range n {
		for _, cf := range engine.DataCFs {
			b.write(put(cf, fmt.Sprintf("%05d", i), uint64(i%4)*500)) // never, 500, 1000, 1500
		}
	}
	for _, step := range []struct{ now, kept int64 }{{499, 4}, {1000, 2}, {1499, 2}, {1500, 1}, {1 << 40, 1}} {
		b.now.Store(step.now)
		require.Zero(t, b.worker.Pass(context.Background()))
		for _, cf := range engine.DataCFs {
			for _, key := range b.stored(cf) {
				i, err := strconv.Atoi(key)
				require.NoError(t, err)
				expiry := int64(i%4) * 500
				require.True(t, expiry == 0 || expiry > step.now, "%s at %d", key, step.now)
			}
			require.InDelta(t, n*step.kept/4, len(b.stored(cf)), 3)
		}
	}
	gone := float64(3*n - 3*len(b.stored(engine.Default)))
	require.Equal(t, gone, b.metric("tikv_ttl_expire_kv_count_total"))
	require.Positive(t, b.metric("tikv_ttl_expire_kv_size_total"))
	require.Equal(t, 1.0, b.metric("tikv_ttl_checker_processed_regions"))
}

// A key keeps its value if it is written again after the worker has found it expired and before its deletion.
func TestRewrittenMeanwhile(t *testing.T) {
	b := newBed(t, time.Hour)
	b.write(put(engine.Default, "a", 10), put(engine.Default, "b", 10), put(engine.Default, "c", 10))
	b.storage.onWrite(func(batch []storage.Modify, write func(), _ func(error)) {
		require.Len(t, batch, 3)
		b.write(put(engine.Default, "b", 2000), put(engine.Default, "c", 0))
		write()
	})
	require.Zero(t, b.worker.Pass(context.Background()))
	require.Equal(t, []string{"b", "c"}, b.stored(engine.Default))
	b.storage.onWrite(func(batch []storage.Modify, _ func(), _ func(error)) { t.Errorf("nothing has expired: %v", batch) })
	require.Zero(t, b.worker.Pass(context.Background()))
}

// An error in one region does not affect the others, and is counted.
func TestRegionThatCannotBeReadIsLeft(t *testing.T) {
	b := newBed(t, time.Hour)
	b.write(put(engine.Default, "a", 10))
	b.lead(7, standalone.RegionID, 8)
	require.Equal(t, 2, b.worker.Pass(context.Background()))
	require.Empty(t, b.stored(engine.Default))
	require.Equal(t, 2.0, b.metric("tikv_ttl_checker_actions", "error"))

	b.write(put(engine.Default, "a", 10))
	b.storage.onWrite(func(_ []storage.Modify, _ func(),
		done func(error),
	) {
		done(&region.ServerIsBusyError{Reason: "full"})
	})
	require.Equal(t, 3, b.worker.Pass(context.Background()), "a deletion that was refused is not done")
	require.Equal(t, 1.0, b.metric("tikv_ttl_expire_kv_count_total"))
}

// A store may be configured for raft entries that are smaller than the deletions of a page.
func TestDeletionsFitIntoSmallEntries(t *testing.T) {
	b := newBed(t, time.Hour)
	for i := range 7 {
		b.write(put(engine.Default, strconv.Itoa(i), 10))
	}
	b.storage.onWrite(func(batch []storage.Modify, write func(), done func(error)) {
		if len(batch) > 2 {
			done(&region.RaftEntryTooLargeError{})
			return
		}
		write()
	})
	require.Zero(t, b.worker.Pass(context.Background()))
	require.Empty(t, b.stored(engine.Default))
}

// This test runs the worker in virtual time. The first pass begins soon, and then one at each interval, or
// sooner after a pass that could not finish a region.
func TestWorkerPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 12*time.Hour)
		passed := func() float64 { return b.metric("tikv_ttl_expire_kv_count_total") }
		wait := func(d time.Duration) {
			<-time.After(d)
			synctest.Wait()
		}
		b.write(put(engine.Default, "a", 10))
		wait(soon - time.Second)
		require.Zero(t, passed())
		wait(2 * time.Second)
		require.Equal(t, 1.0, passed())
		b.write(put(engine.Default, "a", 10))
		wait(12*time.Hour - 10*time.Second)
		require.Equal(t, 1.0, passed())
		b.lead(standalone.RegionID, 7)
		wait(10 * time.Second)
		require.Equal(t, 2.0, passed())
		b.write(put(engine.Default, "a", 10))
		wait(soon + time.Second)
		require.Equal(t, 3.0, passed(), "region 7 was left out")
	})
}

// A region without a quorum does not block the pass forever, and does not block Close.
func TestWorkerDoesNotHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, time.Hour)
		b.write(put(engine.Default, "a", 10))
		b.storage.onWrite(func([]storage.Modify, func(), func(error)) {}) // never answers
		require.Equal(t, 1, b.worker.Pass(context.Background()))
		<-time.After(soon + time.Second) // now the pass waits for the answer
		begin := time.Now()
		b.worker.Close()
		require.Zero(t, time.Since(begin))
	})
}

// The rate is limited: a number of rows takes a minimum number of seconds.
func TestRateIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, time.Hour)
		const n = 4 * pageRows
		for i := range n {
			b.write(put(engine.Write, fmt.Sprintf("%05d", i), 0))
		}
		begin := time.Now()
		require.Zero(t, b.worker.Pass(context.Background()))
		require.InDelta(t, float64(n)/rowsPerSecond, time.Since(begin).Seconds(), 0.001)
	})
}

// With a backlog, the worker is active at least half of the time, even if it exceeds its rate. Without a
// backlog, it never exceeds its rate.
func TestBacklogIsFollowed(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		rows, expired int
		took, rest    time.Duration
	}{
		{rows: 500, took: 5 * ms, rest: 45 * ms},
		{rows: 500, expired: 124, took: 5 * ms, rest: 45 * ms},
		{rows: 500, expired: 125, took: 5 * ms, rest: 5 * ms},
		{rows: 500, expired: 500, took: 5 * ms, rest: 5 * ms},
		{rows: 500, expired: 500, took: 40 * ms, rest: 10 * ms},
		{rows: 500, expired: 500, took: 80 * ms},
		{took: ms},
	} {
		require.Equal(t, c.rest, rest(tally{c.rows, c.expired}, c.took), "%+v", c)
	}
	require.False(t, tally{}.isBacklog())
	require.False(t, tally{rows: 10, expired: 10}.wantsAnother(), "a few wait for the interval's end")
	require.False(t, tally{rows: 1_000_000, expired: 100_000}.wantsAnother())
	require.True(t, tally{rows: 1_000_000, expired: 250_000}.wantsAnother())
}

// Expired values do not keep a keyspace full until the next pass, and its regions are not read again while
// none of their values has expired.
func TestAFullKeyspaceDoesNotWaitForThePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 12*time.Hour)
		storedAt := func(now int64) []string {
			b.now.Store(now)
			<-time.After(soon + time.Second)
			return b.stored(engine.Default)
		}
		b.write(put(engine.Default, "a", 1100), put(engine.Default, "b", 1300), put(engine.Default, "c", 0))
		require.Len(t, storedAt(1000), 3)
		require.Len(t, storedAt(1100), 3)
		b.full.Store(true)
		require.Equal(t, []string{"b", "c"}, storedAt(1100))

		witness := put(engine.Default, "witness", 10) // any scan deletes it
		b.write(witness)
		require.Contains(t, storedAt(1299), "witness")
		require.Equal(t, []string{"c"}, storedAt(1300))
		b.write(witness)
		require.Contains(t, storedAt(1299+rescanSeconds), "witness")
		require.Equal(t, []string{"c"}, storedAt(1300+rescanSeconds))
	})
}

func TestAFullKeyspaceDoesNotWaitForTheEndOfAPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 12*time.Hour)
		// The pass scans the same region 100 times, and each deletion takes five seconds.
		b.lead(slices.Repeat([]uint64{standalone.RegionID}, 100)...)
		b.write(put(engine.Default, "a", 10))
		var deletions atomic.Int64
		b.storage.onWrite(func(_ []storage.Modify, _ func(), done func(error)) {
			deletions.Add(1)
			time.AfterFunc(5*time.Second, func() { done(nil) })
		})
		outsideThePass := func() int64 { // one deletion of the pass is always under way
			return deletions.Load() - 1 - int64(b.metric("tikv_ttl_checker_processed_regions"))
		}
		<-time.After(soon + 12*time.Second)
		require.Zero(t, outsideThePass())

		b.lead(standalone.RegionID)
		b.full.Store(true)
		<-time.After(2 * soon)
		require.EqualValues(t, 1, outsideThePass())
	})
}

func TestAHintDeletesOnlyTheExpiredValuesOfItsRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 12*time.Hour)
		b.write(put(engine.Lock, "a", 10), put(engine.Lock, "b", 10), put(engine.Lock, "c", 1001),
			put(engine.Lock, "d", 10), put(engine.Lock, "e", 10), put(engine.Default, "b", 10))
		b.worker.Hint(&metapb.Region{Id: standalone.RegionID}, engine.Lock, engine.Range{Start: []byte("b"), End: []byte("e")})
		<-time.After(time.Second)
		require.Equal(t, []string{"a", "c", "e"}, b.stored(engine.Lock))
		require.Equal(t, []string{"b"}, b.stored(engine.Default))
	})
}

func TestEachRegionHasOneHint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t, 12*time.Hour)
		b.write(put(engine.Default, "a", 10))
		b.storage.onWrite(func(_ []storage.Modify, _ func(), done func(error)) {
			time.AfterFunc(time.Second, func() { done(nil) })
		})
		scan := func(id uint64) { b.worker.Hint(&metapb.Region{Id: id}, engine.Default, engine.Range{}) }
		const absent = standalone.RegionID + 1 // the hints of this region and all further ones fail
		for range 2 * maxHints {
			scan(standalone.RegionID)
		}
		synctest.Wait()
		for i := range uint64(maxHints + 1) {
			scan(absent + i)
		}
		<-time.After(5 * time.Second)
		require.EqualValues(t, 1, b.metric("tikv_ttl_checker_actions", "delete"))
		require.EqualValues(t, maxHints, b.metric("tikv_ttl_checker_actions", "error"))

		scan(absent)            // was followed
		scan(absent + maxHints) // was dropped
		synctest.Wait()
		require.EqualValues(t, maxHints+2, b.metric("tikv_ttl_checker_actions", "error"))
	})
}
