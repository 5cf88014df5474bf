package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server/closedts"
	"github.com/shoal-kv/shoal/kv/storage"
)

// This file connects the server with package closedts.

// Closed returns the store's closed timestamps, or nil without Dependencies.Closed.
func (s *Server) Closed() *closedts.Service { return s.closed }

func (s *Server) newClosed(o closedts.Options) *closedts.Service {
	s.rules.Closed = o.At
	return closedts.New(&s.host, o, closedts.Server{
		Call: s.leaders.call,
		Close: func(ts uint64) (w map[uint64]uint64) {
			s.executor.tell(func(x *request.Executor) { w = x.Close(ts) })
			return w
		},
		LockLists: func(regions []uint64) (lists map[uint64]storage.LockList) {
			s.executor.tell(func(x *request.Executor) { lists = x.LockLists(regions) })
			return lists
		},
		LockedInMemory: func(before uint64) (locked [][]byte) {
			s.executor.tell(func(x *request.Executor) { locked = x.LockedInMemory(before) })
			return locked
		},
	})
}

// CheckLeader receives the closed timestamps of another store's regions, and confirms that the store still
// leads them.
func (s *Server) CheckLeader(ctx context.Context,
	req *kvrpcpb.CheckLeaderRequest,
) (*kvrpcpb.CheckLeaderResponse, error) {
	if s.closed == nil {
		return s.UnimplementedTikvServer.CheckLeader(ctx, req)
	}
	return s.closed.CheckLeader(ctx, req)
}

// write is Storage.Write for the requests of clients. After a gap, done waits for its timestamp.
func (s *Server) write(ctx context.Context, at storage.Target, term uint64, batch []storage.Modify, done func(error)) {
	for i := range batch {
		if batch[i].Op == storage.DeleteRange && batch[i].CF == engine.Write {
			done = s.afterStamp(at.RegionID, done)
			break
		}
	}
	s.storage.Write(ctx, at, term, batch, done)
}

// afterStamp is closedts.Service.AfterStamp, if the server has closed timestamps.
func (s *Server) afterStamp(regionID uint64, done func(error)) func(error) {
	if s.closed == nil {
		return done
	}
	return s.closed.AfterStamp(regionID, done)
}
