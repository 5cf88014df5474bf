package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/rpc"
)

// restate replaces a final refusal that the caller would take for a success. Only single calls need it,
// because the clients for Python, Rust and Java do not use BatchCommands.
func (s *Server) restate(ctx context.Context, req request.Request, resp request.Response) error {
	switch resp := resp.(type) {
	case *kvrpcpb.RawScanResponse:
		// Python reads only the rows of a scan. Temporary errors must remain in the response, because Rust has the
		// same library, and repeats a scan only after a region error.
		if resp.RegionError.GetRaftEntryTooLarge() != nil && rpc.Rust.Sent(ctx) {
			return status.Error(codes.FailedPrecondition, resp.RegionError.Message)
		}
	case *kvrpcpb.RawGetResponse:
		// Java searches for a leader with a RawGet to each follower, even if it may not read raw keys. It takes the
		// first store that answers without a region error for the leader. So only the leader states the refusal.
		c := req.GetContext()
		if resp.Error != "" && !c.GetReplicaRead() && rpc.Java.Sent(ctx) {
			if err := s.checkLeader(c.GetRegionId()); err != nil {
				resp.Error, resp.RegionError = "", request.NewFailure(err, c.GetRegionId()).Region
			}
		}
	}
	return nil
}

// checkLeader returns an error unless this store leads a region, as far as it knows.
func (s *Server) checkLeader(regionID uint64) error {
	if s.leaders.find == nil {
		return nil
	}
	leader := s.leaders.find(regionID)
	if leader != nil && leader.StoreId == s.host.StoreID {
		return nil
	}
	return &region.NotLeaderError{RegionID: regionID, Leader: leader}
}
