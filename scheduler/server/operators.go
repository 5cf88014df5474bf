package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// ScatterRegion spreads regions over the stores, away from others of the same group. The percentage covers
// the regions that are in their places or on their way. The answer lists the others, for which clients repeat
// the call.
func (s *service) ScatterRegion(ctx context.Context, req *pdpb.ScatterRegionRequest) (*pdpb.ScatterRegionResponse,
	error,
) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.ScatterRegionResponse{Header: h}, nil
	}
	ids := req.GetRegionsId()
	if len(ids) == 0 {
		id := req.GetRegionId() //nolint:staticcheck // older clients send nothing else
		if req.GetRegion() != nil {
			id = req.GetRegion().GetId()
		}
		if read(t, func(p *cluster.Cluster) *cluster.Region { return p.Region(id) }) == nil {
			return nil, status.Errorf(codes.Unknown, "[PD:region:ErrRegionNotFound]region %d not found", id)
		}
		ids = []uint64{id}
	}
	if err := s.checkScatter(ctx, t, ids); err != nil {
		return nil, err
	}
	done, failed := t.scatter(ids, req.GetGroup())
	return &pdpb.ScatterRegionResponse{Header: t.header(), FinishedPercentage: done, FailedRegionsId: failed}, nil
}

// scatter returns the percentage of regions that could be scattered, and the remaining regions.
func (t *term) scatter(ids []uint64, group string) (done uint64, failed []uint64) {
	for _, f := range t.Scatter(ids, group) {
		failed = append(failed, f.Region)
	}
	return api.Percentage(len(ids)-len(failed), len(ids)), failed
}

// Scatter scatters regions and returns those that could not be scattered.
func (t *term) Scatter(ids []uint64, group string) (failed []api.Unmoved) {
	_, _ = t.sequencer.propose(func(at machine.Now) (*machine.Save, error) { // failures are in the list
		for _, id := range ids {
			err := t.machine.Scatter(id, group, at)
			t.metrics.ScatterAsked(err)
			if err != nil {
				t.log.Info("a region is not scattered", zap.Uint64("region", id), zap.Error(err))
				failed = append(failed, api.Unmoved{Region: id, Why: err.Error()})
			} else if r := t.machine.Cluster.Region(id); r != nil && !t.machine.Schedule.Operators().Has(id) {
				t.metrics.ScatteredTo(r) // the region is already in its place
			}
		}
		return nil, nil
	})
	return failed
}

// GetOperator returns a region's current operator, or else its last one.
func (s *service) GetOperator(_ context.Context, req *pdpb.GetOperatorRequest) (*pdpb.GetOperatorResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.GetOperatorResponse{Header: h}, nil
	}
	rec, ok := t.operator(req.GetRegionId())
	if !ok {
		return &pdpb.GetOperatorResponse{Header: t.failed(pdpb.ErrorType_REGION_NOT_FOUND, "Not Found")}, nil
	}
	return &pdpb.GetOperatorResponse{
		Header: t.header(), RegionId: rec.Region, Desc: []byte(rec.Desc), Kind: []byte(rec.Kind.String()),
		Status: operatorStatus[rec.Status],
	}, nil
}

var operatorStatus = map[operator.Status]pdpb.OperatorStatus{
	operator.Started: pdpb.OperatorStatus_RUNNING, operator.Success: pdpb.OperatorStatus_SUCCESS,
	operator.Timeout:  pdpb.OperatorStatus_TIMEOUT,
	operator.Canceled: pdpb.OperatorStatus_CANCEL, operator.Replaced: pdpb.OperatorStatus_REPLACE,
}

// operator returns a region's operator in flight, or the last ended one.
func (t *term) operator(region uint64) (rec operator.Record, ok bool) {
	t.sequencer.mu.RLock()
	defer t.sequencer.mu.RUnlock()
	return t.machine.Schedule.Operators().Last(region)
}

// ReportMinResolvedTS records the timestamp below which a store's data no longer changes.
func (s *service) ReportMinResolvedTS(_ context.Context,
	req *pdpb.ReportMinResolvedTsRequest,
) (*pdpb.ReportMinResolvedTsResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.ReportMinResolvedTsResponse{Header: h}, nil
	}
	_, _ = t.sequencer.propose(func(machine.Now) (*machine.Save, error) { // an unknown store is ignored
		t.machine.ReportResolved(req.GetStoreId(), req.GetMinResolvedTs())
		return nil, nil
	})
	return &pdpb.ReportMinResolvedTsResponse{Header: t.header()}, nil
}

// IsSnapshotRecovering returns false, because Shoal does not restore from volume snapshots.
func (s *service) IsSnapshotRecovering(_ context.Context,
	req *pdpb.IsSnapshotRecoveringRequest,
) (*pdpb.IsSnapshotRecoveringResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	return &pdpb.IsSnapshotRecoveringResponse{Header: t.header()}, nil
}
