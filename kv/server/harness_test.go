package server

import (
	"context"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/memnet"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// requestTimeout limits every wait in these tests. A working server needs far less.
const requestTimeout = time.Minute

// onEveryEngine runs a test on standalone storage with each engine.
func onEveryEngine(t *testing.T, test func(t *testing.T, s storage.Storage)) {
	t.Run("memdb", func(t *testing.T) { test(t, newStandalone(t, memdb.New())) })
	t.Run("pebbledb", func(t *testing.T) {
		db, err := pebbledb.Open(pebbledb.Options{Dir: t.TempDir(), BlockCacheBytes: 1 << 20})
		require.NoError(t, err)
		test(t, newStandalone(t, db))
	})
}

// newStandalone returns a storage that uses e. Both are closed at the end of the test.
func newStandalone(t testing.TB, e engine.Engine) *standalone.Storage {
	s := standalone.New(e, standalone.Options{})
	t.Cleanup(func() {
		s.Close()
		require.NoError(t, e.Close())
	})
	return s
}

// startServer serves s on the loopback address until the test ends.
func startServer(t testing.TB, s storage.Storage, d Dependencies) (*GRPC, *grpc.ClientConn) {
	g := NewGRPC(NewServer(s, d), GRPCConfig{})
	return g, serve(t, g)
}

// startInBubble is like startServer, over a network in memory.
func startInBubble(t testing.TB, s storage.Storage, d Dependencies) (*GRPC, *grpc.ClientConn) {
	emptyPools()
	t.Cleanup(emptyPools)
	g, network := NewGRPC(NewServer(s, d), GRPCConfig{}), new(memnet.Network)
	listener, err := network.Listen("store:0")
	require.NoError(t, err)
	return g, serveAt(t, g, listener, grpc.WithContextDialer(network.Dial))
}

// emptyPools keeps the channels of pooled requests from entering or leaving a bubble. A wait on a channel
// from outside would stop the time. A pool is empty after two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

func serve(t testing.TB, g *GRPC) *grpc.ClientConn { return serveAt(t, g, listen(t)) }

func serveAt(t testing.TB, g *GRPC, listener net.Listener, opts ...grpc.DialOption) *grpc.ClientConn {
	served := make(chan error, 1)
	go func() { served <- g.Serve(listener) }()
	conn, err := rpc.Dial(listener.Addr().String(), rpc.Security{}, opts...)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		g.Stop(context.Background())
		require.NoError(t, <-served)
	})
	return conn
}

func listen(t testing.TB) net.Listener {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return listener
}

// batchClient is a client of one BatchCommands stream.
type batchClient struct {
	t      testing.TB
	stream tikvpb.Tikv_BatchCommandsClient
	cancel context.CancelFunc
}

func newBatchClient(t testing.TB, conn *grpc.ClientConn) *batchClient {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	t.Cleanup(cancel)
	stream, err := tikvpb.NewTikvClient(conn).BatchCommands(ctx)
	require.NoError(t, err)
	return &batchClient{t: t, stream: stream, cancel: cancel}
}

func (c *batchClient) send(firstID uint64, requests ...*streamRequest) {
	ids := make([]uint64, len(requests))
	for i := range ids {
		ids[i] = firstID + uint64(i)
	}
	require.NoError(c.t, c.stream.Send(&tikvpb.BatchCommandsRequest{Requests: requests, RequestIds: ids}))
}

// receive returns the next n answers by ID. It fails if an ID is repeated.
func (c *batchClient) receive(n int) map[uint64]*streamResponse {
	got := make(map[uint64]*streamResponse)
	for len(got) < n {
		msg, err := c.stream.Recv()
		require.NoError(c.t, err, "with %d of %d answers", len(got), n)
		require.Len(c.t, msg.RequestIds, len(msg.Responses))
		for i, id := range msg.RequestIds {
			require.NotContains(c.t, got, id)
			got[id] = msg.Responses[i]
		}
	}
	require.Len(c.t, got, n)
	return got
}

// ask sends requests with the IDs 1, 2, … and returns their answers.
func (c *batchClient) ask(requests ...*streamRequest) map[uint64]*streamResponse {
	c.send(1, requests...)
	return c.receive(len(requests))
}

func getCmd(c *kvrpcpb.Context, key string) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawGet{RawGet: &kvrpcpb.RawGetRequest{
		Context: c,
		Key:     []byte(key),
	}}}
}

func putCmd(c *kvrpcpb.Context, key, value string) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawPut{
		RawPut: &kvrpcpb.RawPutRequest{Context: c, Key: []byte(key), Value: []byte(value)},
	}}
}

func deleteCmd(c *kvrpcpb.Context, key string) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawDelete{RawDelete: &kvrpcpb.RawDeleteRequest{
		Context: c,
		Key:     []byte(key),
	}}}
}

func scanCmd(c *kvrpcpb.Context, start string, limit uint32) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawScan{
		RawScan: &kvrpcpb.RawScanRequest{Context: c, StartKey: []byte(start), Limit: limit},
	}}
}

func emptyCmd(testID, delayMs uint64) *streamRequest {
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Empty{
		Empty: &tikvpb.BatchCommandsEmptyRequest{TestId: testID, DelayTime: delayMs},
	}}
}

// hooked is a storage whose calls a test can replace.
type hooked struct {
	storage.Storage
	read  func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error))
	write func(ctx context.Context, at storage.Target, batch []storage.Modify, done func(error))
}

func (h *hooked) Read(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
	if h.read != nil {
		h.read(ctx, at, done)
		return
	}
	h.Storage.Read(ctx, at, done)
}

func (h *hooked) Write(ctx context.Context, at storage.Target, term uint64, batch []storage.Modify, done func(error)) {
	if h.write != nil {
		h.write(ctx, at, batch, done)
		return
	}
	h.Storage.Write(ctx, at, term, batch, done)
}

// mustPut writes directly to the storage, without the server.
func mustPut(t testing.TB, s storage.Storage, cf engine.CF, key, value string) {
	m := storage.Modify{Op: storage.Put, CF: cf, Key: []byte(key), Value: []byte(value)}
	require.NoError(t, storage.Apply(context.Background(), s, storage.Target{}, 0, []storage.Modify{m}))
}

// mustGet reads directly from the storage, without the server. nil means that the key does not exist.
func mustGet(t testing.TB, s storage.Storage, cf engine.CF, key string) []byte {
	snap, err := storage.Snap(context.Background(), s, storage.Target{})
	require.NoError(t, err)
	defer func() { require.NoError(t, snap.Close()) }()
	value, err := snap.Get(cf, []byte(key))
	require.NoError(t, err)
	return value
}

// heldWrites returns a storage whose writes wait for the test: each sends the function that ends it to held.
func heldWrites(t *testing.T) (s *hooked, held chan func(error)) {
	s, held = &hooked{Storage: newStandalone(t, memdb.New())}, make(chan func(error), 1)
	s.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) { held <- done }
	return s, held
}

// newAuthority returns a function that issues certificates of one new authority.
func newAuthority(t *testing.T) func(name string) rpc.Security {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	return func(name string) rpc.Security {
		files, err := a.Issue(name, "127.0.0.1")
		require.NoError(t, err)
		s, err := rpc.NewSecurity(files, zap.NewNop())
		require.NoError(t, err)
		return s
	}
}
