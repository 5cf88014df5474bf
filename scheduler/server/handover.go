package server

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/meta"
)

// When the leadership moves, clients ask the members for the new leader. After an error, and after an
// outdated answer, the client library waits for half a second before it tries again. Therefore a former
// leader forwards requests for timestamps that it still receives to its successor, and a leader that stops
// continues to serve until clients have found the next one.
const (
	// handOverBy limits the time for which a stopping leader waits for the next one.
	handOverBy = 2 * time.Second
	// clientsMoveBy is how long it continues after that. The other members know the next leader a few
	// milliseconds later.
	clientsMoveBy = 100 * time.Millisecond
	// idleStreamsEndBy is how long a former leader waits for another request on a stream for timestamps before
	// it ends the stream. If it ended all streams at once, the requests in flight would fail.
	idleStreamsEndBy = 50 * time.Millisecond
	// leaderKnownBy limits the time for which a request waits for a leader, and leaderKnownEvery is the interval
	// of the checks.
	leaderKnownBy    = time.Second
	leaderKnownEvery = 2 * time.Millisecond
	// replacementKnownBy is the interval at which client-go asks for the members, and half of its timeout.
	replacementKnownBy = 500 * time.Millisecond
)

// handOver transfers the leadership to another member, so that clients wait for timestamps only during an
// election, and not until a lease expires. If there is no such member, the leader stops without a successor.
func (s *Server) handOver() {
	node := s.node.Load()
	if !s.Leads() || len(node.Members()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), handOverBy)
	defer cancel()
	if err := s.api.Resign(ctx, node); err != nil {
		s.log.Info("the leader stops without a successor", zap.Error(err))
		return
	}
	s.awaitLeader(ctx)
	time.Sleep(clientsMoveBy)
}

// awaitLeader waits for a limited time until this member leads, or knows another leader.
func (s *Server) awaitLeader(ctx context.Context) {
	s.await(ctx, func() bool { return s.Leads() || s.successor() != "" })
}

// awaitReplacement waits for a limited time while the leader key names a member that etcd has deposed. A
// client that gets this member's name pauses before it asks again, and so finds the next leader late. Naming
// the next leader in advance is no better: the client for Rust would use up its retries there at once.
func (s *Server) awaitReplacement(ctx context.Context, node *meta.Member) {
	if _, known := node.Leader(); !known {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, replacementKnownBy)
	defer cancel()
	s.await(ctx, func() bool {
		leader, _ := node.Leader()
		elected, known := node.EtcdLeader()
		return !known || elected.ID == leader.ID
	})
}

// await waits for a limited time until known returns true.
func (s *Server) await(ctx context.Context, known func() bool) {
	if known() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaderKnownBy)
	defer cancel()
	tick := time.NewTicker(leaderKnownEvery)
	defer tick.Stop()
	for !known() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// successor returns the address of another member that leads; "" if this member knows of none.
func (s *Server) successor() string {
	node := s.node.Load()
	if node == nil {
		return ""
	}
	leader, known := node.Leader()
	if !known || len(leader.ClientURLs) == 0 || leader.ID == node.Self().ID {
		return ""
	}
	return hostOf(leader.ClientURLs[0])
}

// succeeded forwards a request for timestamps to the next leader.
func (s *Server) succeeded(ctx context.Context, req *pdpb.TsoRequest) (*pdpb.TsoResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderKnownBy)
	defer cancel()
	if len(s.node.Load().Members()) < 2 {
		return nil, errNotLeader
	}
	// This member may still be ending its own term.
	addr := ""
	s.await(ctx, func() bool {
		addr = s.successor()
		return addr != ""
	})
	if addr == "" {
		return nil, errNotLeader
	}
	conn, err := s.forwards.Conn(addr)
	if err != nil {
		return nil, err
	}
	stream, err := pdpb.NewPDClient(conn).Tso(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(req); err != nil {
		return nil, err
	}
	return stream.Recv()
}
