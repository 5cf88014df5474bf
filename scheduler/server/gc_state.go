package server

import (
	"context"
	"encoding/json"
	"math"
	"strconv"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// wholeCluster is the scope of every answer in this file, also for a client in a keyspace: gc works on all of
// them. The file serves clients that know both safe points; gc.go serves those that know only the GC safe
// point.
var wholeCluster = &pdpb.KeyspaceScope{KeyspaceId: math.MaxUint32}

// gcTerm calls f with the term that serves a request about the safe points or barriers. If f returns an
// error, the header contains it.
func (s *service) gcTerm(h *pdpb.RequestHeader, f func(*term) error) (*pdpb.ResponseHeader, error) {
	t, err := s.leads(h)
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return h, nil
	}
	if err := f(t); err != nil {
		return t.refused(err)
	}
	return t.header(), nil
}

// changeGC performs a change that does not move the txn safe point.
func (s *service) changeGC(h *pdpb.RequestHeader, q func(*machine.Term, machine.Now) (*machine.Save, error)) (
	*pdpb.ResponseHeader, error,
) {
	return s.gcTerm(h, func(t *term) error { return t.Change(q) })
}

// GetGCState returns both safe points, and the barriers that hold them back.
func (s *service) GetGCState(ctx context.Context, req *pdpb.GetGCStateRequest) (*pdpb.GetGCStateResponse, error) {
	state := &pdpb.GCState{KeyspaceScope: wholeCluster}
	h, err := s.changeGC(req.GetHeader(), func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		state.TxnSafePoint, state.GcSafePoint = m.TxnSafePoint(), m.SafePoint()
		if keyspace := metadata.ValueFromIncomingContext(ctx, api.OriginMetadata); len(keyspace) > 0 {
			origin, _ := json.Marshal(m.Origin(keyspace[0])) // numbers always encode
			held := strconv.FormatUint(m.OldestHeld(keyspace[0]), 10)
			answer := metadata.Pairs(api.OriginMetadata, string(origin), api.HeldMetadata, held)
			_ = grpc.SetHeader(ctx, answer) // the caller may have left
		}
		if !req.GetExcludeGcBarriers() {
			for _, c := range m.Barriers(at) {
				state.GcBarriers = append(state.GcBarriers, barrier(c, m.TTL(c, at)))
			}
		}
		return nil, nil
	})
	if h.GetError() != nil || err != nil {
		state = nil
	}
	return &pdpb.GetGCStateResponse{Header: h, GcState: state}, err
}

// barrier converts a barrier. One that never expires has the greatest TTL.
func barrier(c api.Barrier, ttl int64) *pdpb.GCBarrierInfo {
	if c.ExpiredAt == math.MaxInt64 {
		ttl = math.MaxInt64
	}
	return &pdpb.GCBarrierInfo{BarrierId: c.ServiceID, BarrierTs: c.SafePoint, TtlSeconds: ttl}
}

// AdvanceTxnSafePoint raises the txn safe point as far as barriers allow.
func (s *service) AdvanceTxnSafePoint(ctx context.Context, req *pdpb.AdvanceTxnSafePointRequest) (
	*pdpb.AdvanceTxnSafePointResponse, error,
) {
	var res pdpb.AdvanceTxnSafePointResponse
	h, err := s.gcTerm(req.GetHeader(), func(t *term) error {
		return t.moveSafePoints(ctx, func(m *machine.Term, at machine.Now) (*machine.Save, error) {
			old := m.TxnSafePoint()
			to, blocker, save, err := m.AdvanceTxnSafePoint(req.GetTarget(), at)
			res = pdpb.AdvanceTxnSafePointResponse{OldTxnSafePoint: old, NewTxnSafePoint: to}
			if blocker != nil {
				res.BlockerDescription = blocker.String()
			}
			return save, err
		})
	})
	res.Header = h
	return &res, err
}

// AdvanceGCSafePoint raises the GC safe point, at most to the txn safe point.
func (s *service) AdvanceGCSafePoint(_ context.Context, req *pdpb.AdvanceGCSafePointRequest) (
	*pdpb.AdvanceGCSafePointResponse, error,
) {
	var res pdpb.AdvanceGCSafePointResponse
	h, err := s.changeGC(req.GetHeader(), func(m *machine.Term, _ machine.Now) (*machine.Save, error) {
		old := m.SafePoint()
		res = pdpb.AdvanceGCSafePointResponse{OldGcSafePoint: old, NewGcSafePoint: old}
		save, err := m.AdvanceGCSafePoint(req.GetTarget())
		if save != nil {
			res.NewGcSafePoint = req.GetTarget()
		}
		return save, err
	})
	res.Header = h
	return &res, err
}

// SetGCBarrier keeps the data readable at a timestamp and later.
func (s *service) SetGCBarrier(_ context.Context, req *pdpb.SetGCBarrierRequest) (*pdpb.SetGCBarrierResponse, error) {
	var res pdpb.SetGCBarrierResponse
	h, err := s.changeGC(req.GetHeader(), func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		res.NewBarrierInfo = &pdpb.GCBarrierInfo{
			BarrierId: req.GetBarrierId(), BarrierTs: req.GetBarrierTs(), TtlSeconds: req.GetTtlSeconds(),
		}
		return m.SetBarrier(req.GetBarrierId(), req.GetTtlSeconds(), req.GetBarrierTs(), at)
	})
	res.Header = h
	return &res, err
}

// DeleteGCBarrier removes a barrier, and returns it if there was one.
func (s *service) DeleteGCBarrier(_ context.Context, req *pdpb.DeleteGCBarrierRequest) (
	*pdpb.DeleteGCBarrierResponse, error,
) {
	var res pdpb.DeleteGCBarrierResponse
	h, err := s.changeGC(req.GetHeader(), func(m *machine.Term, at machine.Now) (*machine.Save, error) {
		old, save, err := m.DeleteBarrier(req.GetBarrierId(), at)
		if res.DeletedBarrierInfo = nil; old != nil {
			res.DeletedBarrierInfo = barrier(*old, m.TTL(*old, at))
		}
		return save, err
	})
	res.Header = h
	return &res, err
}
