package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/txn"
)

// GC deletes old versions (gc). It is called by the store's own worker, and competes with the clients'
// requests like any other.
func (s *Server) GC(ctx context.Context, req *txn.GCPageRequest) *txn.GCPage {
	r := newReceived(otherMethod, req)
	s.newTask(r)
	return s.perform(ctx, r).(*txn.GCPage)
}

// ResolvedRanges implements gc.Server. A store that does not know the safe point yet names no range, because
// it still accepts locks below that point.
func (s *Server) ResolvedRanges(ctx context.Context, req *kvrpcpb.GCRequest) ([]keyrange.Range, error) {
	if err := s.host.CheckCluster(req.Context); err != nil {
		return nil, err
	}
	if s.closed == nil || s.rules.SafePoint == nil || s.rules.SafePoint() < req.SafePoint {
		return nil, nil
	}
	return s.closed.ResolvedRanges(ctx, req.SafePoint)
}
