package server

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// askMembersEvery is the interval at which the leader checks whether the other schedulers run.
const askMembersEvery = 10 * time.Second

// health is the state of the cluster for display: the result of package view, and the schedulers that run.
type health struct {
	view.Health
	mu      sync.Mutex
	members []api.MemberHealth
}

// Health implements view.Leader.
func (t *term) Health() api.Health {
	return t.health.Look(t, t.health.asked(), t.refusals.Recent(time.Now())...)
}

func (h *health) asked() []api.MemberHealth {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.members
}

// askedMembers returns the last result of askMembers in the present term, if there is one.
func (s *Server) askedMembers() []api.MemberHealth {
	if t := s.term.Load(); t != nil {
		return t.health.asked()
	}
	return nil
}

// askMembers returns the state of all schedulers. They all have the same keys, so only this one looks for
// those of other programs.
func (s *Server) askMembers(ctx context.Context) []api.MemberHealth {
	node := s.node.Load()
	members := s.api.AskMembers(ctx, node)
	for i := range members {
		if members[i].ID == node.Self().ID {
			members[i].ForeignPrefix, _ = node.ForeignPrefix(ctx) // the next round tries again
		}
	}
	return members
}

// watchMembers checks whether the other schedulers run, until the leadership is lost.
func (t *term) watchMembers(ctx context.Context, ask func(context.Context) []api.MemberHealth, lost <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	t.running.Go(func() { <-lost; cancel() }) // ends a waiting request
	tick := time.NewTicker(askMembersEvery)
	defer tick.Stop()
	for {
		select {
		case <-lost:
			return
		case <-tick.C:
		}
		members := ask(ctx)
		t.health.mu.Lock()
		t.health.members = members
		t.health.mu.Unlock()
	}
}
