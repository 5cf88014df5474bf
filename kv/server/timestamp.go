package server

import (
	"context"

	"github.com/shoal-kv/shoal/kv/request"
)

// fetchTimestamp gets a timestamp for the executor, in the background. fetched receives 0 if that fails.
func (s *Server) fetchTimestamp(fetched func(uint64)) {
	s.lifecycle.Go(func() {
		ts, err := s.host.Timestamp(context.Background())
		if err != nil {
			ts = 0
		}
		s.executor.tell(func(*request.Executor) { fetched(ts) })
	})
}

// Leads prepares the server for the transactions of a region that its store has begun to lead, in a term and
// with a version of its range.
func (s *Server) Leads(regionID, term, version uint64) {
	s.executor.tell(func(x *request.Executor) { x.Leads(regionID, term, version) })
}
