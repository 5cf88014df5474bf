package server

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/request"
)

// leaders sends requests to the leaders of regions, before this store serves certain reads as a follower. The
// zero value has no connections and sends nothing.
type leaders struct {
	find    func(regionID uint64) *metapb.Peer
	connect func(ctx context.Context, storeID uint64) (*grpc.ClientConn, error)

	mu    sync.Mutex
	conns map[uint64]*grpc.ClientConn // by store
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
	conn, err := l.conn(ctx, storeID)
	if err != nil {
		return err
	}
	if err = use(tikvpb.NewTikvClient(conn)); err != nil && ctx.Err() == nil {
		l.drop(storeID, conn) // the store may have another address now
	}
	return err
}

func (l *leaders) conn(ctx context.Context, storeID uint64) (*grpc.ClientConn, error) {
	l.mu.Lock()
	conn := l.conns[storeID]
	l.mu.Unlock()
	if conn != nil {
		return conn, nil
	}
	fresh, err := l.connect(ctx, storeID)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if conn := l.conns[storeID]; conn != nil { // another request has already connected
		_ = fresh.Close()
		return conn, nil
	}
	if l.conns == nil {
		l.conns = make(map[uint64]*grpc.ClientConn)
	}
	l.conns[storeID] = fresh
	return fresh, nil
}

func (l *leaders) drop(storeID uint64, conn *grpc.ClientConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns[storeID] == conn {
		delete(l.conns, storeID)
		_ = conn.Close()
	}
}

// close closes the connections. It is called when no request needs them any more.
func (l *leaders) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		_ = conn.Close()
	}
	l.conns = nil
}
