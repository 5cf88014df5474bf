package gc

import (
	"context"
	stderrors "errors"
	"io"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A scan for locks wakes a hibernating region. So before a sweep, the scheduler asks each store for its
// resolved ranges: the stored keys that have no lock below the safe point. The request is a GCRequest, and
// the answer is a stream of KeyRanges.
//
// The store names what the sweep may skip, and not what it must visit. A store that does not answer, or a
// region that moves between two stores' answers, therefore only causes more work.

const serviceName, resolvedMethod = "shoal.GC", "ResolvedRanges"

// Server is a store's side of the service.
type Server interface {
	// ResolvedRanges returns ranges of stored keys that had no lock below the request's safe point at some
	// moment during the call.
	ResolvedRanges(context.Context, *kvrpcpb.GCRequest) ([]keyrange.Range, error)
}

// Register adds the service to a gRPC server.
func Register(to grpc.ServiceRegistrar, s Server) {
	serve := func(_ any, stream grpc.ServerStream) error {
		req := new(kvrpcpb.GCRequest)
		if err := stream.RecvMsg(req); err != nil {
			return err
		}
		resolved, err := s.ResolvedRanges(stream.Context(), req)
		if err != nil {
			return err
		}
		for _, r := range resolved {
			if err := stream.SendMsg(&kvrpcpb.KeyRange{StartKey: r.Start, EndKey: r.End}); err != nil {
				return err
			}
		}
		return nil
	}
	to.RegisterService(&grpc.ServiceDesc{
		ServiceName: serviceName, HandlerType: (*Server)(nil),
		Streams: []grpc.StreamDesc{{StreamName: resolvedMethod, Handler: serve, ServerStreams: true}},
	}, s)
}

// ResolvedRanges requests a store's resolved ranges. Call it only after all stores reject new locks below the
// safe point. Otherwise such a lock could be written after the answer.
func ResolvedRanges(ctx context.Context, store grpc.ClientConnInterface, clusterID, safePoint uint64,
) (resolved []keyrange.Range, err error) {
	stream, err := store.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+serviceName+"/"+resolvedMethod)
	if err != nil {
		return nil, err
	}
	req := &kvrpcpb.GCRequest{Context: &kvrpcpb.Context{ClusterId: clusterID}, SafePoint: safePoint}
	if err := stream.SendMsg(req); err != nil {
		return nil, err
	}
	for {
		var r kvrpcpb.KeyRange
		err := stream.RecvMsg(&r)
		if stderrors.Is(err, io.EOF) {
			return resolved, nil
		}
		if err != nil {
			return nil, err
		}
		resolved = append(resolved, keyrange.Range{Start: r.StartKey, End: r.EndKey})
	}
}
