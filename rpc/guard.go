package rpc

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Guard returns an error for a request whose sender may not make it. req is nil for a stream. Its
// interceptors must precede those of a Forwarder, whose requests carry a member's certificate.
type Guard func(ctx context.Context, method string, req any) error

// Call is the interceptor for unary calls.
func (g Guard) Call(ctx context.Context, req any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	if err := g(ctx, info.FullMethod, req); err != nil {
		return nil, err
	}
	return serve(ctx, req)
}

// Stream returns the interceptor for streams. If mayChange reports that the guard's answer for a stream can
// change, the guard is asked again before the stream's messages, at most once in recheckEvery.
func (g Guard) Stream(mayChange func(ctx context.Context, method string) bool) grpc.StreamServerInterceptor {
	return func(srv any, from grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
		check := func() error { return g(from.Context(), info.FullMethod, nil) }
		if err := check(); err != nil {
			return err
		}
		if !mayChange(from.Context(), info.FullMethod) {
			return serve(srv, from)
		}
		s := &guardedStream{ServerStream: from, check: check, checked: time.Now()}
		s.ctx, s.end = context.WithCancel(from.Context())
		defer s.end()
		err := serve(srv, s)
		s.mu.Lock()
		defer s.mu.Unlock()
		return cmp.Or(s.refusal, err)
	}
}

// recheckEvery is how long a stream may continue after its sender has lost the right to it.
const recheckEvery = time.Second

// guardedStream is a stream that ends when its guard refuses it.
type guardedStream struct {
	grpc.ServerStream
	ctx   context.Context
	end   context.CancelFunc
	check func() error

	mu      sync.Mutex
	checked time.Time
	refusal error
}

func (s *guardedStream) allowed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal == nil && time.Since(s.checked) >= recheckEvery {
		if s.checked, s.refusal = time.Now(), s.check(); s.refusal != nil {
			s.end()
		}
	}
	return s.refusal
}

// Context implements grpc.ServerStream.
func (s *guardedStream) Context() context.Context { return s.ctx }

// SendMsg implements grpc.ServerStream.
func (s *guardedStream) SendMsg(m any) error {
	if err := s.allowed(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// RecvMsg implements grpc.ServerStream.
func (s *guardedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.allowed()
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
