package server_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// sweptStore has no locks, and reports no resolved ranges. It records the regions that have answered a scan.
type sweptStore struct {
	tikvpb.UnimplementedTikvServer
	unavailable, faulty, silent atomic.Uint64 // the IDs of regions
	scanned                     sync.Map
}

func (s *sweptStore) KvScanLock(_ context.Context, q *kvrpcpb.ScanLockRequest) (*kvrpcpb.ScanLockResponse, error) {
	if q.Context.RegionId == s.unavailable.Load() {
		return &kvrpcpb.ScanLockResponse{RegionError: &errorpb.Error{Message: "no majority"}}, nil
	}
	if q.Context.RegionId == s.silent.Load() {
		return nil, status.Error(codes.Unavailable, "authentication handshake failed")
	}
	if q.Context.RegionId == s.faulty.Load() {
		return &kvrpcpb.ScanLockResponse{Error: &kvrpcpb.KeyError{Abort: "a damaged lock"}}, nil
	}
	s.scanned.Store(q.Context.RegionId, true)
	return &kvrpcpb.ScanLockResponse{}, nil
}

func (s *sweptStore) hasScanned(regions []uint64) bool {
	for _, id := range regions {
		if _, ok := s.scanned.Load(id); !ok {
			return false
		}
	}
	return true
}

// serveRegions starts a store that leads n regions, and returns their IDs in the order of their keys.
func (r *rig) serveRegions(store tikvpb.TikvServer, n int) (ids []uint64) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(r.t, err)
	g := grpc.NewServer()
	tikvpb.RegisterTikvServer(g, store)
	go func() { _ = g.Serve(listener) }() // it ends with Stop
	r.t.Cleanup(g.Stop)

	meta := firstStore()
	meta.Address = listener.Addr().String()
	_, err = r.pd.Bootstrap(r.ctx, &pdpb.BootstrapRequest{Header: r.header(), Store: meta, Region: firstRegion()})
	require.NoError(r.t, err)
	boundary := func(i int) []byte {
		if i == 0 || i == n {
			return nil
		}
		return memcomparable.Encode(nil, []byte{byte('a' + i)})
	}
	stream := r.heartbeats()
	for i := range n {
		id := uint64(100 + 2*i)
		ids = append(ids, id)
		r.report(stream, &metapb.Region{
			Id: id, StartKey: boundary(i), EndKey: boundary(i + 1), RegionEpoch: &metapb.RegionEpoch{Version: 2, ConfVer: 1},
			Peers: []*metapb.Peer{{Id: id + 1, StoreId: meta.Id}},
		})
	}
	require.Eventually(r.t, func() bool { return r.region(ids[n-1]).Leader != nil }, time.Minute, time.Millisecond)
	return ids
}

// Of sixteen regions, each part has two. The sweeps end only when the unavailable region has answered too.
func TestTheSweepsOfGCRunAtTheSameTime(t *testing.T) {
	r, store := newRig(t), new(sweptStore)
	regions := r.serveRegions(store, 16)
	store.unavailable.Store(regions[0])
	ended := make(chan error, 1)
	go func() { ended <- r.s.EndOldLocks(r.ctx, 1000) }()

	require.Eventually(t, func() bool { return store.hasScanned(regions[2:]) && r.s.GCWaitsFor() != "" },
		time.Minute, time.Millisecond)
	require.Equal(t, "store 1, region 100: no majority", r.s.GCWaitsFor(), "the progress of others does not hide it")
	require.Empty(t, ended)

	store.unavailable.Store(0)
	require.NoError(t, <-ended)
	require.True(t, store.hasScanned(regions))
	require.Empty(t, r.s.GCWaitsFor())
}

func TestASweepSaysThatAStoreDoesNotAnswer(t *testing.T) {
	r, store := newRig(t), new(sweptStore)
	store.silent.Store(r.serveRegions(store, 1)[0])
	ended := make(chan error, 1)
	go func() { ended <- r.s.EndOldLocks(r.ctx, 1000) }()
	require.Eventually(t, func() bool { return r.s.GCWaitsFor() != "" }, time.Minute, time.Millisecond)
	require.Regexp(t, `^store 1 at \S+ does not answer: `, r.s.GCWaitsFor())
	store.silent.Store(0)
	require.NoError(t, <-ended)
}

func TestASweepThatFailsEndsThoseThatWait(t *testing.T) {
	r, store := newRig(t), new(sweptStore)
	regions := r.serveRegions(store, 2)
	store.unavailable.Store(regions[0])
	store.faulty.Store(regions[1])
	require.ErrorContains(t, r.s.EndOldLocks(r.ctx, 1000), "a damaged lock")
	require.NoError(t, r.ctx.Err())
}
