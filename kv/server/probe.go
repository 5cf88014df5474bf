package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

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
	s.turns.begin(ctx, "").End()
	s.executor.tell(func(x *request.Executor) { s.expiredLockOwner.Store(x.ExpiredLockOwner()) })
}
