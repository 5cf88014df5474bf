package server

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// destroyPatience is the time limit for a range if the caller does not set one. It is as long as clients
// wait.
const destroyPatience = 5 * time.Minute

// UnsafeDestroyRange deletes all versions and locks of [start_key, end_key) from this store, in all regions.
// Clients send it to every store, for ranges that no transaction uses any more. It can be repeated. What is
// committed while the call runs may be deleted or not.
func (s *Server) UnsafeDestroyRange(ctx context.Context, req *kvrpcpb.UnsafeDestroyRangeRequest) (
	*kvrpcpb.UnsafeDestroyRangeResponse, error,
) {
	if s.deps.DestroyRange == nil {
		return nil, status.Error(codes.Unimplemented,
			"method UnsafeDestroyRange not implemented: this storage has no regions")
	}
	start := time.Now()
	if err := s.host.CheckCluster(req.Context); err != nil {
		return nil, err
	}
	err := s.destroyRange(ctx, req)
	s.metrics.done(unsafeDestroyRange, 1, time.Since(start), request.NewFailure(err, 0))
	resp := &kvrpcpb.UnsafeDestroyRangeResponse{}
	if err != nil {
		resp.Error = err.Error()
	}
	return resp, nil
}

func (s *Server) destroyRange(ctx context.Context, req *kvrpcpb.UnsafeDestroyRangeRequest) error {
	q := applicant(unsafeDestroyRange, req.Context.GetApiVersion())
	q.Uses, q.Rights = request.OneRange(req.StartKey, req.EndKey, false), s.access.rightsOf(ctx)
	if _, err := s.gate.Admit(ctx, &q); err != nil {
		return err
	}
	in := engine.Range{Start: keys.EncodeBytes(nil, req.StartKey)}
	if len(req.EndKey) > 0 {
		in.End = keys.EncodeBytes(nil, req.EndKey)
		if string(in.Start) > string(in.End) {
			return &request.InvalidError{Reason: "the start key of a range must not be above its end key"}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, destroyPatience)
	defer cancel()
	return s.deps.DestroyRange(ctx, in)
}
