package server

import (
	"context"
	"net/http"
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

// ForeignPrefix returns what the health learns about the keys of other programs.
func (s *Server) ForeignPrefix(ctx context.Context) string { return s.askMembers(ctx)[0].ForeignPrefix }
