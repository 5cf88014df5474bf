package backup

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc"
)

// A store learns a new fence from the answer to a heartbeat, and confirms it with the next one. That would
// take up to 20 seconds, so the holder of the fence requests both heartbeats.

const fenceService, heartbeatMethod = "shoal.Fence", "Heartbeat"

// RegisterHeartbeat adds the service shoal.Fence to a gRPC server. request makes the store send a
// heartbeat, and may be nil.
func RegisterHeartbeat(to grpc.ServiceRegistrar, request func()) {
	serve := func(_ any, stream grpc.ServerStream) error {
		if err := stream.RecvMsg(new(kvrpcpb.Context)); err != nil {
			return err
		}
		if request != nil {
			request()
		}
		return stream.SendMsg(new(kvrpcpb.Context))
	}
	to.RegisterService(&grpc.ServiceDesc{
		ServiceName: fenceService, HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{{StreamName: heartbeatMethod, Handler: serve, ServerStreams: true}},
	}, struct{}{})
}

// RequestHeartbeat makes a store send a heartbeat soon. It does not wait for that heartbeat.
func RequestHeartbeat(ctx context.Context, store grpc.ClientConnInterface) error {
	return store.Invoke(ctx, "/"+fenceService+"/"+heartbeatMethod, new(kvrpcpb.Context), new(kvrpcpb.Context))
}
