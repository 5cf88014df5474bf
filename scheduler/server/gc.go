package server

import (
	"context"
	"math"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

func (t *term) safePoint() uint64 {
	t.sequencer.mu.RLock()
	defer t.sequencer.mu.RUnlock()
	return t.machine.SafePoint()
}

// GetGCSafePoint returns the GC safe point.
func (s *service) GetGCSafePoint(_ context.Context, req *pdpb.GetGCSafePointRequest) (*pdpb.GetGCSafePointResponse,
	error,
) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.GetGCSafePointResponse{Header: h}, nil
	}
	return &pdpb.GetGCSafePointResponse{Header: t.header(), SafePoint: t.safePoint()}, nil
}

// UpdateGCSafePoint raises the GC safe point, and returns its new value.
func (s *service) UpdateGCSafePoint(ctx context.Context,
	req *pdpb.UpdateGCSafePointRequest,
) (*pdpb.UpdateGCSafePointResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.UpdateGCSafePointResponse{Header: h}, nil
	}
	err = t.moveSafePoints(ctx, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.RaiseSafePoint(req.GetSafePoint(), at), nil
	})
	if err != nil {
		return nil, unavailable(err)
	}
	return &pdpb.UpdateGCSafePointResponse{Header: t.header(), NewSafePoint: t.safePoint()}, nil
}

// UpdateServiceGCSafePoint changes the barrier of one service, and returns the lowest of all barriers.
func (s *service) UpdateServiceGCSafePoint(ctx context.Context,
	req *pdpb.UpdateServiceGCSafePointRequest,
) (*pdpb.UpdateServiceGCSafePointResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.UpdateServiceGCSafePointResponse{Header: h}, nil
	}
	id := string(req.GetServiceId())
	switch {
	case id == "":
		return nil, status.Error(codes.InvalidArgument, "service id of service safepoint cannot be empty")
	case id == api.GCWorker && req.GetTTL() != math.MaxInt64:
		return nil, status.Error(codes.InvalidArgument, "TTL of gc_worker's service safe point must be infinity")
	}
	err = t.moveSafePoints(ctx, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		return m.SetServiceBarrier(id, req.GetTTL(), req.GetSafePoint(), at), nil
	})
	if err != nil {
		return nil, unavailable(err)
	}
	res := &pdpb.UpdateServiceGCSafePointResponse{Header: t.header()}
	t.Read(func(m *machine.Term) {
		at := t.now()
		low := m.LeastBarrier(at)
		res.ServiceId, res.TTL, res.MinSafePoint = []byte(low.ServiceID), m.TTL(low, at), low.SafePoint
	})
	return res, nil
}

// clientOf returns the address of a request's client. If another scheduler has forwarded the request, it is
// the address of that scheduler.
func clientOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}
