package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Guard returns an error for a request whose sender may not make it. req is nil for a stream. Its methods
// Call and Stream are interceptors. They must precede those of a Forwarder, whose requests carry a member's
// certificate.
type Guard func(ctx context.Context, method string, req any) error

// Call is the interceptor for unary calls.
func (g Guard) Call(ctx context.Context, req any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	if err := g(ctx, info.FullMethod, req); err != nil {
		return nil, err
	}
	return serve(ctx, req)
}

// Stream is the interceptor for streams.
func (g Guard) Stream(srv any, from grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	if err := g(from.Context(), info.FullMethod, nil); err != nil {
		return err
	}
	return serve(srv, from)
}

// NotMember returns the error for a request that only members of the cluster may send.
func NotMember(c Caller, what string) error {
	if c.Name == "" {
		return status.Errorf(codes.PermissionDenied, "permission denied: %s is for the stores and schedulers of the "+
			"cluster, and a certificate without a common name belongs to none: give it one", what)
	}
	return status.Errorf(codes.PermissionDenied, "permission denied: %s is for the stores and schedulers of the cluster, and "+
		"certificate '%s' belongs to none; security.member-names lists their names", what, c.Name)
}
