package server

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/rpc"
)

// leaders sends requests to the leaders of regions, before this store serves certain reads as a follower. The
// zero value has no connections and sends nothing.
type leaders struct {
	find    func(regionID uint64) *metapb.Peer
	connect func(ctx context.Context, storeID uint64) (*grpc.ClientConn, error)

	conns rpc.Conns[uint64] // by store
}

// announceTimeout limits the wait for a leader that does not answer, or on which writes are in progress.
const announceTimeout = time.Second

// announce sends a task's version to the leader of its region, if a follower may serve the task only when the
// leader knows the version. If that fails, the client gets an error that only the leader can serve the task.
func (s *Server) announce(ctx context.Context, t *request.Task) {
	req := t.ForLeader()
	if req == nil || s.leaders.find == nil {
		return
	}
	req.Context.Peer = s.leaders.find(t.Target.RegionID)
	if leader := req.Context.Peer; leader != nil && leader.StoreId != s.host.StoreID {
		ctx, cancel := context.WithTimeout(ctx, announceTimeout)
		defer cancel()
		t.Announced(s.leaders.scan(ctx, req))
	}
}

// scan returns the leader's answer, or nil.
func (l *leaders) scan(ctx context.Context, req *kvrpcpb.ScanRequest) (resp *kvrpcpb.ScanResponse) {
	err := l.call(ctx, req.Context.Peer.StoreId, func(c tikvpb.TikvClient) (err error) {
		resp, err = c.KvScan(ctx, req)
		return err
	})
	if err != nil {
		return nil
	}
	return resp
}

// call calls use with a connection to a store.
func (l *leaders) call(ctx context.Context, storeID uint64, use func(tikvpb.TikvClient) error) error {
	return l.conns.Use(ctx, storeID, l.connect, func(c *grpc.ClientConn) error { return use(tikvpb.NewTikvClient(c)) })
}

// close closes the connections. It is called when no request needs them any more.
func (l *leaders) close() { l.conns.Close() }
