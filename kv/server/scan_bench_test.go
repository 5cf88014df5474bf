package server

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
)

// BenchmarkShortScans compares scans of ten rows with gets, in Pebble: on fresh keys, on keys with fifty
// versions, and after gc has deleted all but the newest of these.
func BenchmarkShortScans(b *testing.B) {
	scan := func(c *kvrpcpb.Context, key string) *streamRequest {
		return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Scan{
			Scan: &kvrpcpb.ScanRequest{Context: c, StartKey: []byte(key), Limit: 10, Version: benchVersion},
		}}
	}
	for _, state := range []struct {
		name                string
		versions, collected uint64
	}{{"fresh", 1, 0}, {"versions", 50, 0}, {"gc", 50, 49}} {
		b.Run(state.name, func(b *testing.B) {
			s := agedStorage(b, state.versions, state.collected)
			b.Run("get", func(b *testing.B) { benchmarkServer(b, s, benchKvGet) })
			b.Run("scan", func(b *testing.B) { benchmarkServer(b, s, scan) })
		})
	}
}

// agedStorage commits versions of each key in two phases, and then deletes the oldest versions as gc does.
func agedStorage(b *testing.B, versions, collected uint64) storage.Storage {
	db, err := pebbledb.Open(pebbledb.Options{Dir: b.TempDir(), BlockCacheBytes: 512 << 20, UnsafeNoSync: true})
	require.NoError(b, err)
	s, batch, rng := standalone.New(db, standalone.Options{}), db.NewBatch(), rand.New(rand.NewPCG(1, 2))
	b.Cleanup(func() {
		s.Close()
		require.NoError(b, batch.Close())
		require.NoError(b, db.Close())
	})
	nth := func(i int) []byte { return keys.EncodeBytes(nil, fmt.Appendf(nil, "key%013d", i)) }
	commit := func() {
		require.NoError(b, batch.Commit(false))
		batch.Reset()
	}
	value := make([]byte, 128)
	for ts := uint64(1); ts <= versions; ts++ {
		for _, i := range rng.Perm(benchKeys) {
			key := nth(i)
			lock := keys.Lock{Kind: keys.KindPut, Primary: key, StartTS: 2*ts - 1, Value: value}
			record := keys.Write{Kind: keys.KindPut, StartTS: 2*ts - 1, Value: value}
			batch.Put(engine.Lock, key, lock.AppendTo(nil))
			batch.Put(engine.Write, keys.Version(key, 2*ts), record.AppendTo(nil))
			batch.Delete(engine.Lock, key)
			commit()
		}
	}
	for i := range benchKeys {
		for ts := collected; ts > 0; ts-- {
			batch.Delete(engine.Write, keys.Version(nth(i), 2*ts))
		}
		commit()
	}
	return s
}
