package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// Requests that clients repeat periodically for each store.

// GetStoreSafeTS returns the least closed timestamp of the replicas that overlap a range, or 0 if it is
// unknown: in a cluster of raw keys, and shortly after the start.
func (s *Server) GetStoreSafeTS(_ context.Context,
	req *kvrpcpb.StoreSafeTSRequest,
) (*kvrpcpb.StoreSafeTSResponse, error) {
	if s.closed == nil || !s.closed.Transactions() {
		return &kvrpcpb.StoreSafeTSResponse{}, nil
	}
	return &kvrpcpb.StoreSafeTSResponse{SafeTs: s.closed.Least(req.GetKeyRange())}, nil
}

// GetHealthFeedback returns the same answer as the command of this name in a stream.
func (s *Server) GetHealthFeedback(_ context.Context,
	req *kvrpcpb.GetHealthFeedbackRequest,
) (*kvrpcpb.GetHealthFeedbackResponse, error) {
	if _, err := s.newCaller(req.GetContext()); err != nil {
		return nil, err
	}
	return &kvrpcpb.GetHealthFeedbackResponse{HealthFeedback: s.healthFeedback()}, nil
}
