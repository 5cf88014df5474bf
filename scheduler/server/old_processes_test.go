package server_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// oldStore is store 1 of a cluster with transactions, which refuses raw requests before it checks their ID.
type oldStore struct{ tikvpb.UnimplementedTikvServer }

func (*oldStore) KvGet(context.Context, *kvrpcpb.GetRequest) (*kvrpcpb.GetResponse, error) {
	return &kvrpcpb.GetResponse{RegionError: &errorpb.Error{StoreNotMatch: &errorpb.StoreNotMatch{ActualStoreId: 1}}}, nil
}

func TestTheLevelIsNotRaisedBesideAnOldStore(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	old := grpc.NewServer()
	tikvpb.RegisterTikvServer(old, new(oldStore))
	go func() { _ = old.Serve(listener) }()
	defer old.Stop()

	r, store := newRig(t), firstStore()
	store.Address = listener.Addr().String()
	_, err = r.pd.Bootstrap(r.ctx, &pdpb.BootstrapRequest{Header: r.header(), Store: store, Region: firstRegion()})
	require.NoError(t, err)
	root := "/pd/" + strconv.FormatUint(r.s.ClusterID(), 10) + "/raft/"
	for _, key := range []string{"finished", "self/"} { // the first release has neither
		res, err := r.s.Etcd().Delete(r.ctx, root+key, clientv3.WithPrefix())
		require.NoError(t, err)
		require.EqualValues(t, 1, res.Deleted)
	}
	r.stop()

	for range 2 { // the first refusal has changed nothing
		s, err := server.New(r.cfg)
		require.NoError(t, err)
		require.NoError(t, s.Start(r.ctx))
		select {
		case err = <-s.Err():
		case <-time.After(soon):
		}
		s.Close()
		require.ErrorContains(t, err, "store 1 at "+store.Address+" runs a release before 0.7.0")
		require.ErrorContains(t, err, feature.UpgradeAdvice)
	}
	old.Stop()
	r.start()
}

func TestASchedulerDoesNotJoinAnOldGroup(t *testing.T) {
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"feature_level": 8}`))
	}))
	defer old.Close()
	cfg := schedulertest.Config(t)
	cfg.Join = old.URL
	s, err := server.New(cfg)
	require.NoError(t, err)
	require.ErrorContains(t, s.Start(t.Context()), "the scheduler at "+old.URL+" runs a release before 0.7.0")
}
