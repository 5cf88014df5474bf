package server

import (
	"context"

	"github.com/shoal-kv/shoal/kv/request"
)

// fetchTimestamp gets a timestamp for the executor.
func (s *Server) fetchTimestamp(fetched func(uint64)) { s.fetch(s.host.Timestamp, fetched) }

// fetchTimestamps gets consecutive timestamps for the executor, and reports the last.
func (s *Server) fetchTimestamps(count int, fetched func(last uint64)) {
	s.fetch(func(ctx context.Context) (uint64, error) {
		ctx, cancel := context.WithTimeout(ctx, request.MaxUnanswered)
		defer cancel()
		return s.deps.Timestamps(ctx, count)
	}, fetched)
}

// fetch asks the scheduler in the background. fetched receives 0 if that fails.
func (s *Server) fetch(ask func(context.Context) (uint64, error), fetched func(uint64)) {
	s.lifecycle.Go(func() {
		ts, err := ask(context.Background())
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
