package server

import (
	"context"
	"fmt"
	"math"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
)

func TestHealthAndStop(t *testing.T) {
	g := NewGRPC(NewServer(newStandalone(t, memdb.New()), Dependencies{}), GRPCConfig{StopTimeout: requestTimeout})
	conn := serve(t, g)
	health := grpc_health_v1.NewHealthClient(conn)
	resp, err := health.Check(context.Background(), &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
	require.Equal(t, grpc_health_v1.HealthCheckResponse_SERVING, resp.Status)

	client := tikvpb.NewTikvClient(conn)
	put, err := client.RawPut(context.Background(), &kvrpcpb.RawPutRequest{Key: []byte("k"), Value: []byte("v")})
	require.NoError(t, err)
	require.Equal(t, &kvrpcpb.RawPutResponse{}, put)

	begin := time.Now()
	g.Stop(context.Background())
	g.Stop(context.Background()) // a second Stop has no effect
	require.Less(t, time.Since(begin), requestTimeout/2, "nothing was in work")
	_, err = health.Check(context.Background(), &grpc_health_v1.HealthCheckRequest{})
	require.Equal(t, codes.Unavailable, status.Code(err))
}

// Methods that are not supported return Unimplemented.
func TestUnimplemented(t *testing.T) {
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{})
	client, ctx := tikvpb.NewTikvClient(conn), context.Background()
	_, err := client.KvGC(ctx, &kvrpcpb.GCRequest{})
	require.Equal(t, codes.Unimplemented, status.Code(err))
	_, err = client.Coprocessor(ctx, &coprocessor.Request{})
	require.Equal(t, codes.Unimplemented, status.Code(err))
	_, err = client.UnsafeDestroyRange(ctx, &kvrpcpb.UnsafeDestroyRangeRequest{})
	require.Equal(t, codes.Unimplemented, status.Code(err))
	raft, err := client.BatchRaft(ctx)
	require.NoError(t, err)
	_, err = raft.CloseAndRecv()
	require.Equal(t, codes.Unimplemented, status.Code(err))
}

// fakeRaft counts what it receives.
type fakeRaft struct{ got chan string }

func (f *fakeRaft) Raft(s tikvpb.Tikv_RaftServer) error {
	m, err := s.Recv()
	f.got <- fmt.Sprint("raft ", m.GetRegionId())
	return err
}

func (f *fakeRaft) BatchRaft(s tikvpb.Tikv_BatchRaftServer) error {
	m, err := s.Recv()
	f.got <- fmt.Sprint("batch ", len(m.GetMsgs()))
	return err
}

func (f *fakeRaft) Snapshot(s tikvpb.Tikv_SnapshotServer) error {
	c, err := s.Recv()
	f.got <- fmt.Sprint("snapshot ", string(c.GetData()))
	return err
}

func TestRaftServiceIsDelegated(t *testing.T) {
	f := &fakeRaft{got: make(chan string, 1)}
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{Raft: f})
	client, ctx := tikvpb.NewTikvClient(conn), context.Background()
	raft, err := client.Raft(ctx)
	require.NoError(t, err)
	require.NoError(t, raft.Send(&raft_serverpb.RaftMessage{RegionId: 7}))
	require.Equal(t, "raft 7", <-f.got)
	batch, err := client.BatchRaft(ctx)
	require.NoError(t, err)
	require.NoError(t, batch.Send(&tikvpb.BatchRaftMessage{Msgs: []*raft_serverpb.RaftMessage{{}, {}}}))
	require.Equal(t, "batch 2", <-f.got)
	snap, err := client.Snapshot(ctx)
	require.NoError(t, err)
	require.NoError(t, snap.Send(&raft_serverpb.SnapshotChunk{Data: []byte("x")}))
	require.Equal(t, "snapshot x", <-f.got)
}

// endlessRaft reads until its stream breaks, like a transport.
type endlessRaft struct {
	fakeRaft
	ended chan error
}

func (f *endlessRaft) BatchRaft(s tikvpb.Tikv_BatchRaftServer) error {
	for {
		m, err := s.Recv()
		if err != nil {
			f.ended <- err
			return err
		}
		f.got <- fmt.Sprint("batch ", len(m.Msgs))
	}
}

// A stopping server receives messages of other stores until its clients are answered, and no longer.
func TestRaftStreamsOutliveClientsStreams(t *testing.T) {
	f := &endlessRaft{fakeRaft: fakeRaft{got: make(chan string, 1)}, ended: make(chan error, 1)}
	s, held := heldWrites(t)
	g, conn := startServer(t, s, Dependencies{
		Raft:   f,
		Limits: Limits{DrainTimeout: requestTimeout},
	})
	raft, err := tikvpb.NewTikvClient(conn).BatchRaft(context.Background())
	require.NoError(t, err)
	hear := func() {
		require.NoError(t, raft.Send(&tikvpb.BatchRaftMessage{Msgs: []*raft_serverpb.RaftMessage{{}}}))
		require.Equal(t, "batch 1", <-f.got)
	}
	hear()
	c, idle := newBatchClient(t, conn), newBatchClient(t, conn)
	idle.ask(emptyCmd(1, 0))
	c.send(1, putCmd(nil, "k", "v"))
	done := <-held
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		g.Stop(context.Background())
	}()
	_, err = idle.stream.Recv() // the server is stopping
	require.Equal(t, codes.Unavailable, status.Code(err), err)
	hear()
	done(nil)
	require.NotNil(t, c.receive(1)[1].GetRawPut())
	<-stopped
	require.Error(t, <-f.ended)
}

// Clients put up to 128 commands into one message, and the server accepts such a message with writes of the
// largest size. It also receives a message with a larger value, and rejects that write with an error that
// names the limit.
func TestLargestMessage(t *testing.T) {
	const commands, entry = 128, 1 << 16
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{
		Limits: Limits{Limits: request.Limits{MaxEntrySize: entry}},
	})
	c, requests := newBatchClient(t, conn), make([]*streamRequest, commands)
	for i := range requests {
		requests[i] = putCmd(&kvrpcpb.Context{ResourceGroupTag: make([]byte, 1<<10)}, "k", string(make([]byte, entry-6)))
	}
	for _, got := range c.ask(requests...) {
		require.Equal(t, &kvrpcpb.RawPutResponse{}, got.GetRawPut())
	}
	got := c.ask(putCmd(nil, "k", string(make([]byte, 100*entry))))
	require.Equal(t, "max entry size exceeded, size: 6553607, limit: 65536 (raftstore.raft-entry-max-size)",
		got[1].GetRawPut().Error)
	require.Equal(t, math.MaxInt32, maxMessage(32<<20), "gRPC sends no larger one")
}

func TestMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	_, conn := startServer(t, newStandalone(t, memdb.New()), Dependencies{Registry: registry})
	c := newBatchClient(t, conn)
	c.ask(putCmd(nil, "a", "1"), putCmd(nil, "b", "1"), deleteCmd(nil, "b"),
		putCmd(&kvrpcpb.Context{ApiVersion: kvrpcpb.APIVersion_V1TTL}, "a", "refused"))
	c.ask(getCmd(nil, "a"), scanCmd(nil, "a", 1))
	_, err := tikvpb.NewTikvClient(conn).RawGet(context.Background(), &kvrpcpb.RawGetRequest{Key: []byte("a")})
	require.NoError(t, err)

	counts := func(name string) map[string]float64 {
		families, err := registry.Gather()
		require.NoError(t, err)
		got := map[string]float64{}
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			for _, m := range f.Metric {
				n := m.GetCounter().GetValue()
				if h := m.GetHistogram(); h != nil {
					n = float64(h.GetSampleCount())
					require.GreaterOrEqual(t, h.GetSampleSum(), 0.0)
				}
				if n > 0 {
					got[m.Label[0].GetValue()] = n
				}
			}
		}
		return got
	}
	want := map[string]float64{"raw_put": 3, "raw_delete": 1, "raw_get": 2, "raw_scan": 1}
	// A command may be counted shortly after its answer.
	require.Eventually(t, func() bool { return fmt.Sprint(counts("tikv_storage_command_total")) == fmt.Sprint(want) },
		requestTimeout, time.Millisecond)
	require.Equal(t, want, counts("tikv_grpc_msg_duration_seconds"))
	require.Equal(t, map[string]float64{"raw_put": 1}, counts("tikv_grpc_msg_fail_total"))
}

func TestHistogramBuckets(t *testing.T) {
	var h histogram
	h.observe(0, 1)
	h.observe(50*time.Microsecond, 2)
	h.observe(51*time.Microsecond, 4)
	h.observe(time.Hour, 8)
	require.Equal(t, uint64(3), h.counts[0].Load())
	require.Equal(t, uint64(4), h.counts[1].Load())
	require.Equal(t, uint64(8), h.counts[numBuckets].Load())
}

// Clients ping idle connections every 10 s. The server must never answer with GOAWAY "too_many_pings", which
// is grpc's default policy; the test covers many minutes of virtual time.
func TestKeepalivePolicy(t *testing.T) {
	lost := func(t *testing.T, server *grpc.Server) (lost bool) {
		synctest.Test(t, func(t *testing.T) {
			listener := bufconn.Listen(1 << 16)
			go func() { _ = server.Serve(listener) }()
			conn, err := grpc.NewClient("passthrough:///bufconn",
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
				grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithKeepaliveParams(keepalive.ClientParameters{
					Time: 10 * time.Second, Timeout: 3 * time.Second,
					PermitWithoutStream: true,
				}),
			)
			require.NoError(t, err)
			conn.Connect()
			for s := conn.GetState(); s != connectivity.Ready; s = conn.GetState() {
				require.True(t, conn.WaitForStateChange(context.Background(), s))
			}
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute) // below grpc's own idle timeout
			lost = conn.WaitForStateChange(ctx, connectivity.Ready)
			cancel()
			require.NoError(t, conn.Close())
			server.Stop()
		})
		return lost
	}
	require.True(t, lost(t, grpc.NewServer()), "the test must be able to fail")
	g := NewGRPC(NewServer(newStandalone(t, memdb.New()), Dependencies{}), GRPCConfig{})
	require.False(t, lost(t, g.grpc))
}
