package server

import (
	"context"
	"net/http"
	"slices"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/profiling"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// Serves reports whether the HTTP API has a handler for a request.
func (s *Server) Serves(method, path string) bool {
	req, err := http.NewRequest(method, "http://scheduler"+path, nil)
	if err != nil {
		return false
	}
	_, pattern := s.api.Mux().Handler(req)
	return pattern != ""
}

// Service returns the implementation of pdpb.PD.
func Service() any { return &service{} }

// PD returns the handlers of a started scheduler.
func (s *Server) PD() pdpb.PDServer { return &service{Server: s} }

// ForeignPrefix returns what the health learns about the keys of other programs.
func (s *Server) ForeignPrefix(ctx context.Context) string { return s.askMembers(ctx)[0].ForeignPrefix }

// Services describes the gRPC services of a started scheduler.
func (s *Server) Services() map[string]grpc.ServiceInfo { return s.node.Load().Services() }

// Routes returns the patterns of all HTTP routes of a started scheduler.
func (s *Server) Routes() []string {
	patterns := slices.Concat(s.api.Mux().Patterns, dashboard.New(s.view).Patterns(), []string{"GET /version"}) // etcd's
	for path := range withFrontPage(s.handlers()) {
		switch path {
		case "/pd/", api.OwnPrefix + "/", dashboard.Path, dashboard.Path + "/":
		case profiling.Path:
			patterns = append(patterns, path)
		default:
			patterns = append(patterns, "GET "+path)
		}
	}
	return patterns
}

// WhileTheMachineWorks calls f while the leader's machine is locked, as during a heartbeat.
func (s *Server) WhileTheMachineWorks(f func()) {
	d := &s.term.Load().sequencer
	d.lock()
	defer d.mu.Unlock()
	f()
}

// EndOldLocks runs the sweeps of gc.
func (s *Server) EndOldLocks(ctx context.Context, point uint64) error {
	_, err := s.term.Load().endOldLocks(ctx, point)
	return err
}

// GCWaitsFor returns the reason why gc waits, or "".
func (s *Server) GCWaitsFor() (why string) {
	s.term.Load().Read(func(m *machine.Term) { why = m.GCRun().Error })
	return why
}
