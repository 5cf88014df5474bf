package server

import (
	"context"
	"sync/atomic"
	"time"
)

// A client may have a request in flight when its stream ends. Then it cannot know whether the request was
// applied, and must report a one-phase commit as undetermined. So before a server stops, it waits until
// clients have found the regions' new leaders and send no more requests, and only then ends their streams.

// retirement is the period between the end of a store's leadership and the end of its clients' streams.
type retirement struct {
	begun atomic.Bool
	// refused counts the requests that were rejected in this period.
	refused atomic.Uint64
}

// silence is how long no request may have arrived before the streams end. Clients repeat a rejected request
// within half a second.
const silence = time.Second

// Retire rejects every further request for a region that another store leads, including reads that a follower
// could serve, and names the leader. It returns when no such request has arrived for a second, or when ctx
// ends. The caller should then call Drain.
func (s *Server) Retire(ctx context.Context) {
	s.retiring.begun.Store(true)
	tick := time.NewTicker(silence)
	defer tick.Stop()
	for {
		before := s.retiring.refused.Load()
		select {
		case <-tick.C:
			if s.retiring.refused.Load() == before {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// retired returns the answer to a request for a region that another store leads, if the server has retired,
// and otherwise nil. A region for which no other store has taken over the leadership is served until the end.
func (s *Server) retired(regionID uint64) error {
	if !s.retiring.begun.Load() {
		return nil
	}
	err := s.checkLeader(regionID)
	if err != nil {
		s.retiring.refused.Add(1)
	}
	return err
}
