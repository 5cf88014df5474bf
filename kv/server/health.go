package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/proto/registration"
)

// healthService adds registration.CaughtUpService to gRPC's health checks, and fails them while the
// server is stuck.
type healthService struct {
	*health.Server
	missing func() string
	server  *Server
}

// Check implements healthpb.HealthServer.
func (h healthService) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse,
	error,
) {
	if h.server.unstuck.Load() != nil {
		return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}, nil
	}
	if req.GetService() != registration.CaughtUpService || h.missing == nil {
		return h.Server.Check(ctx, req)
	}
	missing := h.missing()
	if missing == "" {
		return h.Server.Check(ctx, &healthpb.HealthCheckRequest{}) // the store may be stopping
	}
	err := grpc.SetTrailer(ctx, metadata.Pairs(registration.MissingTrailer, missing))
	return &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_NOT_SERVING}, err
}
