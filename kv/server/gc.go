package server

import (
	"context"

	"github.com/shoal-kv/shoal/kv/txn"
)

// GC deletes old versions (gc). It is called by the store's own worker, and competes with the clients'
// requests like any other.
func (s *Server) GC(ctx context.Context, req *txn.GCPageRequest) *txn.GCPage {
	r := newReceived(otherMethod, req)
	s.newTask(r)
	return s.perform(ctx, r).(*txn.GCPage)
}
