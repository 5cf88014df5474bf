package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// Probe sends a get along the path of clients' requests, and returns when it has an answer. If a mutex or a
// callback on that path hangs, Probe hangs too, even beyond the end of ctx.
//
// The get names no region. So it wakes none, and does not depend on other stores. It is not admitted, and
// counts in no metric: a store that refuses requests still answers.
func (s *Server) Probe(ctx context.Context) {
	r := newReceived(kvGet, &kvrpcpb.GetRequest{Key: []byte("probe"), Version: keys.MaxTimestamp})
	s.newTask(r)
	s.perform(ctx, r)
	s.timeSlices.begin(ctx, "").End()
	s.executor.tell(func(x *request.Executor) { s.expiredLockOwner.Store(x.ExpiredLockOwner()) })
}

// SetStuck reports whether a probe hangs. Meanwhile the server fails gRPC's health checks, and answers
// nothing on a new stream. Otherwise that stream would answer a client's ping, which needs no executor, and
// the client would send its requests here again and again.
func (s *Server) SetStuck(stuck bool) {
	var next *chan struct{}
	if stuck {
		next = new(make(chan struct{}))
	}
	if previous := s.unstuck.Swap(next); previous != nil {
		close(*previous)
	}
}

// awaitUnstuck waits while the server is stuck, until ctx ends.
func (s *Server) awaitUnstuck(ctx context.Context) error {
	if unstuck := s.unstuck.Load(); unstuck != nil {
		select {
		case <-*unstuck:
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	return nil
}
