package server_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// More barriers expire together than the number of changes that etcd allows in one write by default,
// including the caller's own barrier. The next barrier is still accepted.
func TestServiceSafePointsThatEndTogether(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	claim := func(service string, safePoint uint64) *pdpb.UpdateServiceGCSafePointResponse {
		res, err := r.pd.UpdateServiceGCSafePoint(r.ctx, &pdpb.UpdateServiceGCSafePointRequest{
			Header: r.header(), ServiceId: []byte(service), TTL: 10, SafePoint: safePoint,
		})
		require.NoError(t, err)
		require.Nil(t, res.GetHeader().GetError())
		return res
	}
	for i := range 130 {
		claim(fmt.Sprintf("backup-%d", i), 50)
	}
	r.wall.step(time.Minute)
	r.restart() // a running scheduler measures the time by its monotonic clock
	for i := range 3 {
		claim("backup-7", uint64(60+i))
	}
	require.Equal(t, "gc_worker", string(claim("backup-8", 70).ServiceId))
}

// A handler that returns neither a response nor an error makes gRPC encode nil, and the scheduler panics.
func TestSafePointsWhoseCallerHasLeft(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	left, cancel := context.WithCancel(r.ctx)
	cancel()
	_, err := r.s.PD().UpdateServiceGCSafePoint(left, &pdpb.UpdateServiceGCSafePointRequest{
		Header: r.header(), ServiceId: []byte("backup"), TTL: 10, SafePoint: 50,
	})
	require.Equal(t, codes.Unavailable, status.Code(err))
	_, err = r.s.PD().UpdateGCSafePoint(left, &pdpb.UpdateGCSafePointRequest{Header: r.header(), SafePoint: 50})
	require.Equal(t, codes.Unavailable, status.Code(err))
}

// Clients of two generations see the same state: through the calls for two safe points, through those for
// one, and in the key that they poll.
func TestGCStateOverTheWire(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	barrier, err := r.pd.SetGCBarrier(r.ctx, &pdpb.SetGCBarrierRequest{
		Header: r.header(), BarrierId: "backup", BarrierTs: 50, TtlSeconds: 1 << 62,
	})
	require.NoError(t, err)
	require.Equal(t, uint64(50), barrier.GetNewBarrierInfo().GetBarrierTs())
	moved, err := r.pd.AdvanceTxnSafePoint(r.ctx, &pdpb.AdvanceTxnSafePointRequest{Header: r.header(), Target: 60})
	require.NoError(t, err)
	require.Equal(t, uint64(50), moved.GetNewTxnSafePoint())
	require.Equal(t, `barrier "backup" at 50`, moved.GetBlockerDescription())
	refused, err := r.pd.AdvanceGCSafePoint(r.ctx, &pdpb.AdvanceGCSafePointRequest{Header: r.header(), Target: 51})
	require.NoError(t, err)
	require.Contains(t, refused.GetHeader().GetError().GetMessage(), "above the txn safe point at 50")
	followed, err := r.pd.AdvanceGCSafePoint(r.ctx, &pdpb.AdvanceGCSafePointRequest{Header: r.header(), Target: 40})
	require.NoError(t, err)
	require.Equal(t, uint64(40), followed.GetNewGcSafePoint())

	state, err := r.pd.GetGCState(r.ctx, &pdpb.GetGCStateRequest{Header: r.header()})
	require.NoError(t, err)
	require.Equal(t, uint64(50), state.GetGcState().GetTxnSafePoint())
	require.Equal(t, uint64(40), state.GetGcState().GetGcSafePoint())
	require.Equal(t, "backup", state.GetGcState().GetGcBarriers()[0].GetBarrierId())
	one, err := r.pd.GetGCSafePoint(r.ctx, &pdpb.GetGCSafePointRequest{Header: r.header()})
	require.NoError(t, err)
	require.Equal(t, uint64(40), one.GetSafePoint())

	deleted, err := r.pd.DeleteGCBarrier(r.ctx, &pdpb.DeleteGCBarrierRequest{Header: r.header(), BarrierId: "backup"})
	require.NoError(t, err)
	require.Equal(t, uint64(50), deleted.GetDeletedBarrierInfo().GetBarrierTs())
	raised, err := r.pd.UpdateGCSafePoint(r.ctx, &pdpb.UpdateGCSafePointRequest{Header: r.header(), SafePoint: 70})
	require.NoError(t, err)
	require.Equal(t, uint64(70), raised.GetNewSafePoint())

	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{r.s.ClientURL()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	defer etcd.Close()
	polled, err := etcd.Get(r.ctx, "/tidb/store/gcworker/saved_safe_point")
	require.NoError(t, err)
	require.Len(t, polled.Kvs, 1)
	require.Equal(t, "70", string(polled.Kvs[0].Value))
}

// TiDB writes into etcd when the oldest transaction of each server began, and looks for PD's names in errors.
func TestSafePointsOfTiDB(t *testing.T) {
	r := newRig(t)
	r.bootstrap()
	_, err := r.etcd().Put(r.ctx, "/tidb/server/minstartts/c0ffee", "40")
	require.NoError(t, err)
	advance := func(to uint64) *pdpb.AdvanceTxnSafePointResponse {
		res, err := r.pd.AdvanceTxnSafePoint(r.ctx, &pdpb.AdvanceTxnSafePointRequest{Header: r.header(), Target: to})
		require.NoError(t, err)
		return res
	}
	require.Equal(t, uint64(40), advance(60).GetNewTxnSafePoint())
	require.Contains(t, advance(60).GetBlockerDescription(), "TiDB server \"c0ffee\"")
	claim, err := r.pd.UpdateServiceGCSafePoint(r.ctx, &pdpb.UpdateServiceGCSafePointRequest{
		Header: r.header(), ServiceId: []byte("gc_worker"), TTL: math.MaxInt64, SafePoint: 60,
	})
	require.NoError(t, err)
	require.Equal(t, uint64(40), claim.GetMinSafePoint(), "a client that knows one safe point goes no further than this")
	_, err = r.etcd().Delete(r.ctx, "/tidb/server/minstartts/c0ffee")
	require.NoError(t, err)
	require.Equal(t, uint64(60), advance(60).GetNewTxnSafePoint())

	require.Contains(t, advance(50).GetHeader().GetError().GetMessage(), "PD:gc:ErrDecreasingTxnSafePoint")
	collect := func(to uint64) string {
		res, err := r.pd.AdvanceGCSafePoint(r.ctx, &pdpb.AdvanceGCSafePointRequest{Header: r.header(), Target: to})
		require.NoError(t, err)
		return res.GetHeader().GetError().GetMessage()
	}
	require.Contains(t, collect(61), "PD:gc:ErrGCSafePointExceedsTxnSafePoint")
	require.Empty(t, collect(60))
	require.Contains(t, collect(59), "PD:gc:ErrDecreasingGCSafePoint")
	barrier, err := r.pd.SetGCBarrier(r.ctx, &pdpb.SetGCBarrierRequest{
		Header: r.header(), BarrierId: "backup", BarrierTs: 50, TtlSeconds: 60,
	})
	require.NoError(t, err)
	require.Contains(t, barrier.GetHeader().GetError().GetMessage(), "PD:gc:ErrGCBarrierTSBehindTxnSafePoint")
}
