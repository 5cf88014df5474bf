package client

import (
	"context"
	"io"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
)

// scheduler knows one region, whose leader it believes to be on store 1.
type scheduler struct {
	pdpb.UnimplementedPDServer
	addr  string
	store atomic.Value // the address of each store
}

func (s *scheduler) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	leader := &pdpb.Member{ClientUrls: []string{s.addr}}
	return &pdpb.GetMembersResponse{Header: &pdpb.ResponseHeader{ClusterId: 7}, Leader: leader}, nil
}

func (s *scheduler) GetStore(context.Context, *pdpb.GetStoreRequest) (*pdpb.GetStoreResponse, error) {
	return &pdpb.GetStoreResponse{Store: &metapb.Store{Address: s.store.Load().(string)}}, nil
}

func (s *scheduler) ScanRegions(context.Context, *pdpb.ScanRegionsRequest) (*pdpb.ScanRegionsResponse, error) {
	r := &metapb.Region{Peers: []*metapb.Peer{{Id: 1, StoreId: 1}, {Id: 2, StoreId: 2}}}
	return &pdpb.ScanRegionsResponse{Regions: []*pdpb.Region{{Region: r, Leader: r.Peers[0]}}}, nil
}

func start(t *testing.T) (*scheduler, *Cluster) {
	l, err := rpc.Listen("127.0.0.1:0")
	require.NoError(t, err)
	s, server := &scheduler{addr: l.Addr().String()}, grpc.NewServer()
	pdpb.RegisterPDServer(server, s)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	c, err := New(Options{PD: s.addr})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return s, c
}

func TestAStoreIsFoundAtItsNewAddress(t *testing.T) {
	s, c := start(t)
	for range 2 {
		store := httptest.NewServer(nil)
		t.Cleanup(store.Close)
		s.store.Store(store.URL)
		conn, err := c.Store(t.Context(), 1)
		require.NoError(t, err)
		require.Contains(t, conn.Target(), store.Listener.Addr().String())
	}
}

func TestANamedLeaderGetsOneAttempt(t *testing.T) {
	_, c := start(t)
	var asked []uint64
	require.NoError(t, c.OnRegion(t.Context(), []byte("k"), func(r Region) error {
		asked = append(asked, r.Leader.StoreId)
		named := &StoreError{Region: &errorpb.Error{NotLeader: &errorpb.NotLeader{Leader: r.Meta.Peers[1]}}}
		return []error{named, io.EOF, nil}[len(asked)-1]
	}, func(error) error { return nil }))
	require.Equal(t, []uint64{1, 2, 1}, asked)
}

func TestARefusalLeadsToANewPlaceOrToTheScheduler(t *testing.T) {
	peers := []*metapb.Peer{{Id: 1, StoreId: 1}, {Id: 2, StoreId: 2}}
	from := Region{Leader: peers[1]}
	from.Meta = &metapb.Region{Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 2}, Peers: peers}
	after := func(e *errorpb.Error) Region { return redirect(t.Context(), from, []byte("k"), &StoreError{Region: e}) }
	changedTo := func(version uint64, end string) *errorpb.Error {
		r := &metapb.Region{Id: 1, EndKey: []byte(end), RegionEpoch: &metapb.RegionEpoch{Version: version}, Peers: peers}
		return &errorpb.Error{EpochNotMatch: &errorpb.EpochNotMatch{CurrentRegions: []*metapb.Region{r}}}
	}
	split := changedTo(3, "m")
	require.Equal(t, Region{Meta: split.EpochNotMatch.CurrentRegions[0], Leader: peers[1]}, after(split))
	require.Equal(t, peers[0], after(&errorpb.Error{NotLeader: &errorpb.NotLeader{}}).Leader)
	for _, e := range []*errorpb.Error{
		nil, changedTo(1, "m"), changedTo(3, "c"), {DiskFull: &errorpb.DiskFull{}}, {RegionNotFound: &errorpb.RegionNotFound{}},
	} {
		require.Zero(t, after(e), e)
	}
}
