package server_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/test/testkit/leaks"
)

const soon, poll = 20 * time.Second, 5 * time.Millisecond

func TestMain(m *testing.M) { leaks.Main(m) }

// clock adds an offset to the real clock, which the test can change.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time             { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *clock) step(d time.Duration)       { c.ahead.Add(int64(d)) }
func (c *clock) stepTo(ahead time.Duration) { c.ahead.Store(int64(ahead)) }

// rig is one scheduler with a raw connection to it.
type rig struct {
	t    testing.TB
	ctx  context.Context
	cfg  server.Config
	wall clock
	s    *server.Server
	conn *grpc.ClientConn
	pd   pdpb.PDClient
}

func newRig(t testing.TB, change ...func(*server.Config)) *rig {
	r := &rig{t: t, ctx: context.Background(), cfg: schedulertest.Config(t)}
	r.cfg.Clocks.Wall = r.wall.now
	r.cfg.LeaderLease = time.Minute // a pause of the process or a slow sync must not end the term
	for _, c := range change {
		c(&r.cfg)
	}
	r.start()
	t.Cleanup(r.stop)
	return r
}

func (r *rig) start() {
	r.s = schedulertest.Run(r.t, r.cfg)
	conn, err := grpc.NewClient(strings.TrimPrefix(r.s.ClientURL(), "http://"),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(describeStores))
	require.NoError(r.t, err)
	r.conn, r.pd = conn, pdpb.NewPDClient(conn)
}

// describeStores gives the present level to the stores that a test does not describe itself.
func describeStores(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	self := registration.Store{Level: feature.Latest}
	ctx = metadata.AppendToOutgoingContext(ctx, registration.StoreHeader, self.Header()) // the first value counts
	return invoke(ctx, method, req, reply, conn, opts...)
}

func (r *rig) stop() {
	_ = r.conn.Close()
	r.s.Close()
}

// restart stops the scheduler gracefully and starts it with the same data.
func (r *rig) restart() {
	r.stop()
	r.start()
}

func (r *rig) header() *pdpb.RequestHeader { return &pdpb.RequestHeader{ClusterId: r.s.ClusterID()} }

func (r *rig) bootstrap() {
	store, region := firstStore(), firstRegion()
	res, err := r.pd.Bootstrap(r.ctx, &pdpb.BootstrapRequest{Header: r.header(), Store: store, Region: region})
	require.NoError(r.t, err)
	require.Nil(r.t, res.GetHeader().GetError())
}

func firstStore() *metapb.Store {
	return &metapb.Store{Id: 1, Address: "127.0.0.1:20160", StatusAddress: "127.0.0.1:20180", Version: "8.5.0"}
}

func firstRegion() *metapb.Region {
	return &metapb.Region{
		Id: 2, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1}, Peers: []*metapb.Peer{{Id: 3, StoreId: 1}},
	}
}

func (r *rig) putStore(id uint64) {
	res, err := r.pd.PutStore(r.ctx, &pdpb.PutStoreRequest{Header: r.header(), Store: &metapb.Store{
		Id: id, Address: fmt.Sprintf("127.0.0.1:%d", 20159+id), Version: "8.5.0",
	}})
	require.NoError(r.t, err)
	require.Nil(r.t, res.GetHeader().GetError())
}

func (r *rig) storeHeartbeat(id uint64) *pdpb.StoreHeartbeatResponse {
	res, err := r.pd.StoreHeartbeat(r.ctx, &pdpb.StoreHeartbeatRequest{
		Header: r.header(), Stats: &pdpb.StoreStats{StoreId: id, Capacity: 1 << 30, Available: 1 << 29},
	})
	require.NoError(r.t, err)
	return res
}

func (r *rig) heartbeats() pdpb.PD_RegionHeartbeatClient {
	ctx, cancel := context.WithCancel(r.ctx)
	r.t.Cleanup(cancel)
	stream, err := r.pd.RegionHeartbeat(ctx)
	require.NoError(r.t, err)
	return stream
}

// report sends one heartbeat of a region whose first peer leads.
func (r *rig) report(stream pdpb.PD_RegionHeartbeatClient, region *metapb.Region,
	change ...func(*pdpb.RegionHeartbeatRequest),
) {
	req := &pdpb.RegionHeartbeatRequest{
		Header: r.header(), Region: region, Leader: region.Peers[0], Term: 5, ApproximateSize: 1 << 20, ApproximateKeys: 100,
	}
	for _, c := range change {
		c(req)
	}
	require.NoError(r.t, stream.Send(req))
}

// region returns a region as it has reported. GetRegionByID would guess a leader before the first report.
func (r *rig) region(id uint64) *pdpb.GetRegionResponse {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	stream, err := r.pd.QueryRegion(ctx)
	require.NoError(r.t, err)
	require.NoError(r.t, stream.Send(&pdpb.QueryRegionRequest{Header: r.header(), Ids: []uint64{id}}))
	res, err := stream.Recv()
	require.NoError(r.t, err)
	found := res.RegionsById[id]
	return &pdpb.GetRegionResponse{
		Header: res.Header, Region: found.GetRegion(), Leader: found.GetLeader(),
		DownPeers: found.GetDownPeers(), PendingPeers: found.GetPendingPeers(),
	}
}

func (r *rig) allocID() uint64 {
	res, err := r.pd.AllocID(r.ctx, &pdpb.AllocIDRequest{Header: r.header()})
	require.NoError(r.t, err)
	return res.GetId()
}

// tso requests one batch on a new stream and returns the last timestamp as one number.
func (r *rig) tso(count uint32) (uint64, error) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	stream, err := r.pd.Tso(ctx)
	if err != nil {
		return 0, err
	}
	if err := stream.Send(&pdpb.TsoRequest{Header: r.header(), Count: count}); err != nil {
		return 0, err
	}
	res, err := stream.Recv()
	if err != nil {
		return 0, err
	}
	require.Equal(r.t, count, res.GetCount())
	return compose(res.GetTimestamp()), nil
}

func compose(ts *pdpb.Timestamp) uint64 {
	return timestamp.Compose(ts.GetPhysical(), ts.GetLogical())
}

func (r *rig) etcd() *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{r.s.ClientURL()}, Logger: zap.NewNop()})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

// defaultLease is for tests that call usurp: a leader reads its key only when it renews its lease.
func defaultLease(cfg *server.Config) { cfg.LeaderLease = 0 }

// usurp puts another name into the leader key, and waits until this scheduler has noticed.
func (r *rig) usurp() (giveBack func()) {
	key := fmt.Sprintf("/pd/%d/leader", r.s.ClusterID())
	etcd := r.s.Etcd()
	for taken := false; !taken; { // repeats if the scheduler has taken the key between the two steps
		_, err := etcd.Delete(r.ctx, key)
		require.NoError(r.t, err)
		put, err := etcd.Put(r.ctx, key, `{"id":7,"name":"other","client_urls":["http://127.0.0.1:1"]}`,
			clientv3.WithPrevKV())
		require.NoError(r.t, err)
		taken = put.PrevKv == nil
	}
	require.Eventually(r.t, func() bool { return !r.s.Leads() }, soon, poll)
	return func() {
		_, err := etcd.Delete(r.ctx, key)
		require.NoError(r.t, err)
		require.Eventually(r.t, r.s.Leads, soon, poll)
	}
}

// regionKey returns the durable key of a region.
func (r *rig) regionKey(id uint64) string {
	return fmt.Sprintf("/pd/%d/raft/r/%020d", r.s.ClusterID(), id)
}

func (r *rig) get(path string) (int, string) {
	transport := &http.Transport{DisableKeepAlives: true}
	res, err := (&http.Client{Transport: transport}).Get(r.s.ClientURL() + path)
	require.NoError(r.t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(r.t, err)
	return res.StatusCode, string(body)
}

func requireCode(t testing.TB, code codes.Code, text string, err error) {
	t.Helper()
	require.Error(t, err)
	require.Equal(t, code, status.Code(err), err.Error())
	require.Equal(t, text, status.Convert(err).Message())
}
