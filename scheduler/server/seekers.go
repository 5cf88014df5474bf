package server

import (
	"context"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// noteSeeker records the store that asks for the leader, if the request is from a store (machine/seekers.go).
func (s *Server) noteSeeker(ctx context.Context, clusterID uint64) {
	header := metadata.ValueFromIncomingContext(ctx, registration.SeekerHeader)
	store, err := registration.Decode[registration.Seeker](header)
	if err != nil || store.StoreID == 0 || s.security.RestrictsMembers() && !s.security.CallerOf(ctx).Member {
		return
	}
	if store.ClusterID == clusterID {
		now := s.cfg.Clocks.Monotonic()
		s.soughtAt.Store(&now)
	} else if t := s.term.Load(); t != nil {
		_ = t.Act(func(m *machine.Term, at machine.Now) error { // it cannot fail
			m.NoteRefused(store, at)
			return nil
		})
	}
}

// sought reports whether a store of this cluster has just asked for the leader.
func (s *Server) sought() bool {
	at := s.soughtAt.Load()
	return at != nil && s.cfg.Clocks.Monotonic().Sub(*at) < machine.SoughtFor
}

// checkReachEvery is short because a resignation is late by up to twice this time, and clients wait as long.
const checkReachEvery = 250 * time.Millisecond

// resignIfUnreached transfers the leadership if the stores reach only another scheduler. It returns when the
// leadership is lost.
func (s *Server) resignIfUnreached(ctx context.Context, t *term, node *meta.Member) {
	tick := time.NewTicker(checkReachEvery)
	defer tick.Stop()
	var resignation machine.Resignation
	for {
		select {
		case <-t.leadership.Lost():
			return
		case <-tick.C:
		}
		at, unreached := t.now(), false
		t.Read(func(m *machine.Term) { unreached = m.Unreached(at) })
		var others []api.MemberHealth
		if unreached {
			others = s.api.AskMembers(ctx, node)
		}
		to := resignation.Successor(others, at.Now)
		if to == 0 {
			continue
		}
		moving, cancel := context.WithTimeout(ctx, handOverBy)
		err := node.MoveLead(moving, to)
		cancel()
		s.log.Warn("no store reaches this scheduler, so it hands the lead to a member that stores do reach",
			zap.Uint64("member", to), zap.Error(err))
	}
}
