package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// engines open each kind of engine in a directory.
var engines = map[string]func(dir string) (engine.Engine, error){
	"mem":    func(string) (engine.Engine, error) { return memdb.New(), nil },
	"pebble": func(dir string) (engine.Engine, error) { return pebbledb.Open(pebbledb.Options{Dir: dir}) },
}

// oldData is a region in a real engine, to which a test writes records, locks and their tombstones.
type oldData struct {
	testing.TB
	db    engine.Engine
	batch engine.Batch
	// seeks and steps are the engine's work for the last request.
	seeks, steps int
}

func newOldData(t testing.TB, kind string) *oldData {
	db, err := engines[kind](t.TempDir())
	require.NoError(t, err)
	return oldDataIn(t, db)
}

func oldDataIn(t testing.TB, db engine.Engine) *oldData {
	d := &oldData{TB: t, db: db, batch: db.NewBatch()}
	t.Cleanup(func() {
		require.NoError(t, d.batch.Close())
		require.NoError(t, db.Close())
	})
	return d
}

func nth(i int) []byte { return fmt.Appendf(nil, "k%07d", i) }

func (d *oldData) record(i int, ts uint64, kind keys.Kind) {
	w := keys.Write{Kind: kind, StartTS: ts - 1}
	if kind == keys.KindPut {
		w.Value = fmt.Append(nil, ts)
	}
	d.batch.Put(engine.Write, keys.Version(keys.EncodeBytes(nil, nth(i)), ts), w.AppendTo(nil))
}

func (d *oldData) collect(i int, ts uint64) {
	d.batch.Delete(engine.Write, keys.Version(keys.EncodeBytes(nil, nth(i)), ts))
}

func (d *oldData) lock(i int, start uint64) {
	l := keys.Lock{Kind: keys.KindDelete, Primary: b("p"), StartTS: start}
	d.batch.Put(engine.Lock, keys.EncodeBytes(nil, nth(i)), l.AppendTo(nil))
}

func (d *oldData) unlock(i int) { d.batch.Delete(engine.Lock, keys.EncodeBytes(nil, nth(i))) }

func (d *oldData) commit() {
	require.NoError(d, d.batch.Commit(false))
	d.batch.Reset()
}

// do performs a request, and drops its writes.
func (d *oldData) do(req request.Request) request.Response {
	snap := d.db.NewSnapshot()
	defer snap.Close()
	return d.doIn(snap, req)
}

func (d *oldData) doIn(of engine.Snapshot, req request.Request) request.Response {
	d.seeks, d.steps = 0, 0
	snap := countingSnapshot{of, d}
	for c := Command(&request.Rules{Limits: request.Limits{}.WithDefaults()}, req); ; {
		result, err := c.Execute(d.Context(), snapshot{snap, &metapb.Region{}}, time.Time{})
		if err != nil {
			d.Fatal(err)
		}
		if result.Next == nil {
			return result.Response
		}
		c = result.Next
	}
}

type countingSnapshot struct {
	engine.Snapshot
	data *oldData
}

func (s countingSnapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIterator(cf, opts)
	return countingIterator{it, s.data}, err
}

type countingIterator struct {
	engine.Iterator
	data *oldData
}

func (i countingIterator) Close() error {
	if counts, ok := i.Iterator.(interface{ Work() (seeks, steps int) }); ok {
		seeks, steps := counts.Work()
		i.data.seeks += seeks
		i.data.steps += steps
	}
	return i.Iterator.Close()
}

// aged returns n living keys between two ranges of n collected keys. Each key has had a lock.
func aged(t testing.TB, n int) *oldData {
	d := newOldData(t, "pebble")
	for i := range 3 * n {
		d.record(i, 10, keys.KindPut)
		d.lock(i, 9)
		d.unlock(i)
		if i/n != 1 {
			d.collect(i, 10)
		}
		d.commit()
	}
	return d
}

// besideTombstones returns requests for the data of aged. They need none of its tombstones.
func besideTombstones(n int) map[string]request.Request {
	return map[string]request.Request{
		"absent":   &kvrpcpb.GetRequest{Key: nth(0), Version: 20},
		"too-new":  &kvrpcpb.GetRequest{Key: nth(2*n - 1), Version: 5},
		"prewrite": prewriteOf(20, put(string(nth(0)), "v")),
		"rollback": rollbacks(5, string(nth(2*n-1))),
		"forward":  &kvrpcpb.ScanRequest{StartKey: nth(2*n - 10), Limit: 10, Version: 20},
		"reverse":  &kvrpcpb.ScanRequest{StartKey: nth(n + 10), Limit: 10, Version: 20, Reverse: true},
	}
}

func TestNoRequestStepsOverOtherKeysTombstones(t *testing.T) {
	const n = 1000
	d := aged(t, n)
	d.do(&kvrpcpb.ScanRequest{Limit: 1, Version: 20})
	require.Greater(t, d.steps, n, "the engine still has the tombstones")
	for name, req := range besideTombstones(n) {
		d.do(req)
		require.Less(t, d.steps, 50, name)
		require.Less(t, d.seeks, 14, name) // a short scan seeks for each of its rows
	}
}

func BenchmarkBesideTombstones(b *testing.B) {
	const n = 10_000
	d, requests := aged(b, n), besideTombstones(n)
	for name, req := range requests {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				d.do(req)
			}
		})
	}
}

func BenchmarkScanOfFreshKeys(b *testing.B) {
	d := newOldData(b, "pebble")
	for i := range 10_000 {
		d.record(i, 10, keys.KindPut)
	}
	d.commit()
	require.NoError(b, d.db.(*pebbledb.DB).Compact(b.Context()))
	for _, reverse := range []bool{false, true} {
		b.Run(fmt.Sprint("reverse=", reverse), func(b *testing.B) {
			for b.Loop() {
				d.do(&kvrpcpb.ScanRequest{StartKey: nth(5000), Limit: 100, Version: 20, Reverse: reverse})
			}
		})
	}
}

// A later pass of gc reads only the keys that have changed, and then all their versions.
func TestGCSkipsUnchangedKeys(t *testing.T) {
	d := newOldData(t, "pebble")
	for i := range 5000 {
		d.record(i, 10, keys.KindPut)
	}
	d.commit()
	require.NoError(t, d.db.(*pebbledb.DB).Compact(t.Context()))
	d.record(100, 20, keys.KindRollback) // the earlier pass has kept it
	d.record(2000, 25, keys.KindPut)
	d.record(3000, 25, keys.KindDelete)
	d.record(4000, 35, keys.KindPut)
	d.commit()
	require.Equal(t, &GCPage{Visited: 4, Deleted: 4}, d.do(&GCPageRequest{SafePoint: 30, Collected: 20}))
	require.Less(t, d.steps, 50)
}

// A page within a hot key does not step over the versions that earlier pages have deleted.
func TestGCContinuesWithinAKey(t *testing.T) {
	const versions, remaining = 10 * collectRecords, collectRecords + 10
	d := newOldData(t, "pebble")
	for ts := range uint64(versions) {
		d.record(0, 2+ts, keys.KindPut)
	}
	d.commit()
	for ts := uint64(remaining); ts < versions-1; ts++ {
		d.collect(0, 2+ts)
	}
	d.commit()
	key := keys.EncodeBytes(nil, nth(0))
	page := d.do(&GCPageRequest{SafePoint: 2 * versions, From: keys.Version(key, 1+remaining)})
	require.Equal(t, &GCPage{Deleted: collectRecords, Next: keys.Version(key, 11)}, page)
	require.Less(t, d.steps, 3*collectRecords)
}

// keyModel is a key's lock, and its records by timestamp.
type keyModel struct {
	lock    uint64
	records [30]keys.Kind
}

// at returns what a reader sees: a value, "locked", or nothing.
func (k *keyModel) at(version uint64) string {
	if k.lock > 0 && k.lock <= version {
		return "locked"
	}
	for ts := version; ts > 0 && k.records[ts] != keys.KindDelete; ts-- {
		if k.records[ts] == keys.KindPut {
			return fmt.Sprint(ts)
		}
	}
	return ""
}

// renew replaces the lock and the records of a key.
func (k *keyModel) renew(d *oldData, i int, rng *rand.Rand) {
	kinds := []keys.Kind{keys.KindPut, keys.KindPut, keys.KindDelete, keys.KindLock, keys.KindRollback}
	share := []float64{0, 0, 0.05, 0.1, 0.2, 0.4}[rng.IntN(6)]
	for ts := uint64(2); ts < uint64(len(k.records)); ts++ {
		if rng.Float64() < share {
			k.records[ts] = kinds[rng.IntN(len(kinds))]
			d.record(i, ts, k.records[ts])
		} else if k.records[ts] != 0 {
			k.records[ts] = 0
			d.collect(i, ts)
		}
	}
	k.lock = 0
	d.unlock(i)
	if rng.IntN(4) == 0 {
		k.lock = 1 + rng.Uint64N(30)
		d.lock(i, k.lock)
	}
	d.commit()
}

func TestReadsOfOldDataAgainstModel(t *testing.T) {
	shown := func(pairs []*kvrpcpb.KvPair) []string {
		list := []string{}
		for _, p := range pairs {
			if p.Error.GetLocked() != nil {
				p.Value = b("locked")
			}
			list = append(list, fmt.Sprintf("%s=%s", p.Key, p.Value))
		}
		return list
	}
	for kind := range engines {
		d, rng, model := newOldData(t, kind), rand.New(rand.NewPCG(1, 2)), make([]keyModel, 40)
		for round := range 1000 {
			i := rng.IntN(len(model))
			model[i].renew(d, i, rng)
			if db, ok := d.db.(*pebbledb.DB); ok && round%300 == 299 {
				require.NoError(t, db.Compact(t.Context()))
			} else if ok && round%50 == 0 { // only tables above the last level use their filters
				require.NoError(t, db.Flush())
			}
			from, version, limit := rng.IntN(len(model)), 1+rng.Uint64N(29), 1+rng.IntN(len(model))
			to := from + 1 + rng.IntN(len(model)-from)
			want, get := []string{}, &kvrpcpb.BatchGetRequest{Version: version}
			for i := from; i < to; i++ {
				get.Keys = append(get.Keys, nth(i))
				if value := model[i].at(version); value != "" {
					want = append(want, fmt.Sprintf("%s=%s", nth(i), value))
				}
			}
			require.ElementsMatch(t, want, shown(d.do(get).(*kvrpcpb.BatchGetResponse).Pairs), "%s, round %d", kind, round)
			scan := &kvrpcpb.ScanRequest{StartKey: nth(from), EndKey: nth(to), Limit: uint32(limit), Version: version}
			for range 2 {
				got := shown(d.do(scan).(*kvrpcpb.ScanResponse).Pairs)
				require.Equal(t, want[:min(limit, len(want))], got, "%s, round %d: %s", kind, round, scan)
				scan.StartKey, scan.EndKey, scan.Reverse = scan.EndKey, scan.StartKey, true
				slices.Reverse(want)
			}
		}
	}
}
