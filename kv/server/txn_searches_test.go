package server

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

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

// cachingServer is a server with a record cache, which counts its searches in the engine.
type cachingServer struct {
	t        *testing.T
	grpc     *GRPC
	conn     *grpc.ClientConn
	searches atomic.Int32
	// committed is the timestamp of the last commit.
	committed uint64
}

func startCaching(t *testing.T, loader storage.Loader) *cachingServer {
	under := newStandalone(t, memdb.New())
	s, c := &hooked{Storage: under}, &cachingServer{t: t, committed: 9}
	s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		under.Read(ctx, at, func(snap storage.Snapshot, err error) { done(searchedSnapshot{snap, &c.searches}, err) })
	}
	c.grpc, c.conn = startServer(t, s, Dependencies{
		Limits: Limits{CacheSize: 1 << 20}, Timestamp: func(context.Context) (uint64, error) { return 5, nil },
		Loader: loader,
	})
	return c
}

// commitUntilCached repeats a transaction on the key a until it searches nothing. That needs a timestamp,
// which the server fetches in the background.
func (c *cachingServer) commitUntilCached() {
	stream := newBatchClient(c.t, c.conn)
	for range 5000 {
		start := c.committed + 1
		c.committed += 2
		c.searches.Store(0)
		stream.ask(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_BatchGet{
			BatchGet: &kvrpcpb.BatchGetRequest{Keys: [][]byte{[]byte("a")}, Version: start},
		}})
		stream.ask(prewriteCmd("a", start))
		stream.ask(commitCmd("a", start, c.committed))
		if c.searches.Load() == 0 {
			return
		}
	}
	c.t.Fatal("every transaction searches the engine")
}

// getSearches reads the key a, and reports whether that has searched the engine.
func (c *cachingServer) getSearches() bool {
	c.searches.Store(0)
	get := &kvrpcpb.GetRequest{Key: []byte("a"), Version: c.committed}
	resp, err := tikvpb.NewTikvClient(c.conn).KvGet(c.t.Context(), get)
	require.NoError(c.t, err)
	require.NotEmpty(c.t, resp.Value)
	return c.searches.Load() > 0
}

// T17, T24: even if a server is not told that it leads, the transactions of a stream soon search nothing.
func TestTransactionsOfAStreamSearchNothing(t *testing.T) {
	c := startCaching(t, nil)
	c.commitUntilCached()
	require.False(t, c.getSearches())
}

// acceptingLoader reports each ingest as applied.
type acceptingLoader struct{ storage.Loader }

func (acceptingLoader) Ingest(_ context.Context, _ storage.Target, _ []storage.Table, done func(error)) {
	done(nil)
}

// T24: an ingest may replace any key, so it empties the cache. Afterwards, the cache fills again.
func TestAnIngestEmptiesTheCache(t *testing.T) {
	c := startCaching(t, acceptingLoader{})
	c.commitUntilCached()
	table := &import_sstpb.SSTMeta{Uuid: []byte("id"), CfName: "write"}
	resp, err := import_sstpb.NewImportSSTClient(c.conn).Ingest(t.Context(), &import_sstpb.IngestRequest{Sst: table})
	require.NoError(t, err)
	require.Nil(t, resp.Error)
	require.True(t, c.getSearches())
	c.commitUntilCached()
}

// T24: a deleted keyspace can reappear after the schedulers' recovery, and must then be empty.
func TestAPurgeEmptiesTheCache(t *testing.T) {
	c := startCaching(t, nil)
	c.commitUntilCached()
	all := []storage.Modify{{Op: storage.DeleteRange, CF: engine.Write}}
	require.NoError(t, c.grpc.server.Purge(t.Context(), storage.Target{}, all))
	resp, err := tikvpb.NewTikvClient(c.conn).KvGet(t.Context(), &kvrpcpb.GetRequest{Key: []byte("a"), Version: c.committed})
	require.NoError(t, err)
	require.True(t, resp.NotFound)
}
