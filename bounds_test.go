package shoal_test

import (
	"math"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
)

// byHand is a transaction whose requests a test sends itself, as single calls to a cluster's only store.
type byHand struct {
	tikvpb.TikvClient
	t       *testing.T
	regions *tikv.RegionCache
	start   uint64
}

func beginByHand(t *testing.T, c *shoaltest.Cluster) *byHand {
	txn, err := rawclient.OpenTxn(t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	t.Cleanup(func() { _ = txn.Close() })
	conn, err := grpc.NewClient(c.Addrs()[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	start, err := txn.GetTimestamp(t.Context())
	require.NoError(t, err)
	return &byHand{tikvpb.NewTikvClient(conn), t, txn.GetRegionCache(), start}
}

// to returns the Context of a request for a key.
func (h *byHand) to(key string) *kvrpcpb.Context {
	r, err := h.regions.PDClient().GetRegion(h.t.Context(), []byte(key))
	require.NoError(h.t, err)
	return &kvrpcpb.Context{RegionId: r.Meta.Id, RegionEpoch: r.Meta.RegionEpoch, Peer: r.Meta.Peers[0]}
}

// prewrite returns the request that locks a key for a millisecond.
func (h *byHand) prewrite(key, primary string) *kvrpcpb.PrewriteRequest {
	return &kvrpcpb.PrewriteRequest{
		Context: h.to(key), StartVersion: h.start, PrimaryLock: []byte(primary), LockTtl: 1,
		Mutations: []*kvrpcpb.Mutation{{Key: []byte(key), Value: []byte("v")}},
	}
}

// Without bounds, every transaction would still succeed, only more slowly.
func TestANewClusterReturnsBounds(t *testing.T) {
	t.Parallel()
	c := shoaltest.Start(t, shoaltest.Stores(1))
	require.NoError(t, open(t, c).Put(t.Context(), []byte("first"), []byte("1")))
	h := beginByHand(t, c)
	req := h.prewrite("z", "a")
	req.Context.TxnSource = atomicpb.WithBound
	resp, err := h.KvPrewrite(t.Context(), req)
	require.NoError(t, err)
	require.Greater(t, resp.MinCommitTs, h.start, "%v", resp)
}

// T35: the client of a parallel commit dies. The gc of TiKV's client for Rust then asks for the outcome, and
// the store's sweep has to visit another region.
func TestAStoreEndsAnAbandonedParallelCommit(t *testing.T) {
	t.Parallel()
	c := shoaltest.Start(t, shoaltest.Stores(1))
	require.NoError(t, open(t, c).Put(t.Context(), []byte("first"), []byte("1")))
	split(t, c, "m")
	routes := beginByHand(t, c)
	require.Eventually(t, func() bool {
		a, errA := routes.regions.PDClient().GetRegion(t.Context(), []byte("a"))
		z, errZ := routes.regions.PDClient().GetRegion(t.Context(), []byte("z"))
		return errA == nil && errZ == nil && a != nil && z != nil && a.Meta.Id != z.Meta.Id
	}, time.Minute, 10*time.Millisecond, "the scheduler knows both regions")
	for _, locked := range [][]string{{"a", "z"}, {"a"}} {
		h, want := beginByHand(t, c), uint64(0)
		for _, key := range locked {
			req := h.prewrite(key, "a")
			req.UseAsyncCommit, req.Secondaries = true, [][]byte{[]byte("z")}
			resp, err := h.KvPrewrite(t.Context(), req)
			require.NoError(t, err)
			require.NotZero(t, resp.MinCommitTs, "%v", resp)
			want = max(want, resp.MinCommitTs)
		}
		if len(locked) == 1 {
			want = 0
		}
		resp, err := h.KvCheckTxnStatus(t.Context(), &kvrpcpb.CheckTxnStatusRequest{
			Context: h.to("a"), PrimaryKey: []byte("a"), LockTs: h.start, CurrentTs: math.MaxUint64,
		})
		require.NoError(t, err)
		require.Equal(t, &kvrpcpb.CheckTxnStatusResponse{CommitVersion: want}, resp)
	}
}
