//go:build !race

// With the race detector, Pebble copies each key and value to find misuses, so costs mean nothing.

package txn

import (
	"math/rand/v2"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/keys"
)

func TestAScanDoesNotAllocateForEachRow(t *testing.T) {
	const n = 1000
	d, scan := aged(t, n), &kvrpcpb.ScanRequest{StartKey: nth(n), Limit: n, Version: 20}
	require.Less(t, testing.AllocsPerRun(5, func() { d.do(scan) }), n/4.0)
}

// BenchmarkTables reads keys that do not fit into the cache. A tenth of them have a newer version in a higher
// level, and the first ones are deleted, as in a queue.
func BenchmarkTables(b *testing.B) {
	const n, deleted = 2_000_000, 3000
	// The memtables take their memory from the cache. The rest is enough for indexes and filters.
	db, err := pebbledb.Open(pebbledb.Options{Dir: b.TempDir(), BlockCacheBytes: 6 << 20, MemTableBytes: 1 << 20})
	require.NoError(b, err)
	d := oldDataIn(b, db)
	for i := range n {
		d.record(i, 10, keys.KindPut)
		if i < deleted {
			d.record(i, 30, keys.KindDelete)
		}
	}
	d.commit()
	require.NoError(b, db.Compact(b.Context()))
	for i := 0; i < n; i += 10 {
		d.record(i, 20, keys.KindPut)
	}
	d.commit()
	require.NoError(b, db.Flush())
	rng := rand.New(rand.NewPCG(1, 2))
	b.Run("get", func(b *testing.B) {
		for b.Loop() {
			d.do(&kvrpcpb.GetRequest{Key: nth(rng.IntN(n)), Version: 40})
		}
	})
	b.Run("scan", func(b *testing.B) {
		for b.Loop() {
			d.do(&kvrpcpb.ScanRequest{StartKey: nth(deleted + rng.IntN(n-deleted)), Limit: 100, Version: 40})
		}
	})
	b.Run("queue", func(b *testing.B) {
		for b.Loop() {
			d.do(&kvrpcpb.ScanRequest{Limit: 10, Version: 40})
		}
	})
}
