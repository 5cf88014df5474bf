package server

import (
	"context"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/request"
)

// endAsyncCommit returns the answer to a single call. If resp has the expired primary lock of an
// asynchronous commit, endAsyncCommit ends the transaction, and performs the request again (T35).
func (s *Server) endAsyncCommit(ctx context.Context, r *received, resp request.Response) request.Response {
	sweep := commands.SweepBeforeAnswer(r.req, resp)
	if sweep == nil || s.deps.Sweep == nil {
		return resp
	}
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	err := s.runSweep(ctx, sweep)
	if t := s.renew(r); err != nil {
		t.Refuse(err)
	}
	return s.perform(ctx, r)
}
