package server

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
)

// searchedSnapshot counts the reads of the engine.
type searchedSnapshot struct {
	storage.Snapshot
	searches *atomic.Int32
}

func (s searchedSnapshot) Get(cf engine.CF, key []byte) ([]byte, error) {
	s.searches.Add(1)
	return s.Snapshot.Get(cf, key)
}

func (s searchedSnapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	s.searches.Add(1)
	return s.Snapshot.NewIterator(cf, opts)
}

// T17, T24: even if a server is not told that it leads, the transactions of a stream soon search nothing.
func TestTransactionsOfAStreamSearchNothing(t *testing.T) {
	under := newStandalone(t, memdb.New())
	s, searches := &hooked{Storage: under}, new(atomic.Int32)
	s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		under.Read(ctx, at, func(snap storage.Snapshot, err error) { done(searchedSnapshot{snap, searches}, err) })
	}
	_, conn := startServer(t, s, Dependencies{
		Limits: Limits{CacheSize: 1 << 20}, Timestamp: func(context.Context) (uint64, error) { return 5, nil },
	})
	c := newBatchClient(t, conn)
	for start := uint64(10); ; start += 2 { // the timestamp is fetched in the background
		require.Less(t, start, uint64(10_000), "every transaction searches the engine")
		searches.Store(0)
		c.ask(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_BatchGet{
			BatchGet: &kvrpcpb.BatchGetRequest{Keys: [][]byte{[]byte("a")}, Version: start},
		}})
		c.ask(prewriteCmd("a", start))
		c.ask(commitCmd("a", start, start+1))
		if searches.Load() == 0 {
			get := &kvrpcpb.GetRequest{Key: []byte("a"), Version: start + 1}
			info, err := tikvpb.NewTikvClient(conn).KvGet(t.Context(), get)
			require.NoError(t, err)
			require.NotEmpty(t, info.Value)
			return
		}
	}
}
