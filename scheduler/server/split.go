package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/scheduler/machine"
)

// maxSplits is the maximum number of new regions in one split.
const maxSplits = 1024

// AskBatchSplit returns the ids for splitting split_count new regions off a region: one for each new region
// and one for each of its peers. It rejects a split because of load if the split would not help.
func (s *service) AskBatchSplit(_ context.Context, req *pdpb.AskBatchSplitRequest) (*pdpb.AskBatchSplitResponse,
	error,
) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.AskBatchSplitResponse{Header: h}, nil
	}
	if req.GetRegion() == nil {
		return nil, status.Error(codes.Unknown, "missing region for split")
	}
	if req.SplitCount == 0 || req.SplitCount > maxSplits {
		return nil, status.Errorf(codes.InvalidArgument, "split count %d must lie between 1 and %d", req.SplitCount,
			maxSplits)
	}
	if req.Reason == pdpb.SplitReason_LOAD {
		t.sequencer.mu.RLock()
		err := t.machine.Schedule.CheckLoadSplit(req.Region, t.now().Now)
		t.sequencer.mu.RUnlock()
		if err != nil {
			return &pdpb.AskBatchSplitResponse{Header: t.failed(pdpb.ErrorType_UNKNOWN, err.Error())}, nil
		}
	}
	list, h, err := t.split(req.Region, int(req.SplitCount))
	if err != nil || h != nil {
		return &pdpb.AskBatchSplitResponse{Header: h}, err
	}
	res := &pdpb.AskBatchSplitResponse{Header: t.header()}
	for _, ids := range list {
		res.Ids = append(res.Ids, &pdpb.SplitID{NewRegionId: ids.Region, NewPeerIds: ids.Peers})
	}
	return res, nil
}

// AskSplit is AskBatchSplit for one new region, in the older form.
func (s *service) AskSplit(_ context.Context, req *pdpb.AskSplitRequest) (*pdpb.AskSplitResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.AskSplitResponse{Header: h}, nil
	}
	if req.GetRegion() == nil {
		return nil, status.Error(codes.Unknown, "missing region for split")
	}
	list, h, err := t.split(req.Region, 1)
	if err != nil || h != nil {
		return &pdpb.AskSplitResponse{Header: h}, err
	}
	return &pdpb.AskSplitResponse{Header: t.header(), NewRegionId: list[0].Region, NewPeerIds: list[0].Peers}, nil
}

// split returns the ids, or the header or status with the reason why there are none.
func (t *term) split(region *metapb.Region, parts int) (list []machine.SplitIDs, h *pdpb.ResponseHeader, err error) {
	err = t.sequencer.allocate(func(machine.Now) (save *machine.Save, err error) {
		list, save, err = t.machine.Split(region, parts)
		return save, err
	})
	if err != nil {
		h, err = t.refused(err)
	}
	return list, h, err
}

// ReportBatchSplit receives the report of a split. The new regions' own heartbeats add them to the view, with
// their leaders.
func (s *service) ReportBatchSplit(_ context.Context,
	req *pdpb.ReportBatchSplitRequest,
) (*pdpb.ReportBatchSplitResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.ReportBatchSplitResponse{Header: h}, nil
	}
	if err := machine.CheckParts(req.GetRegions()); err != nil {
		return &pdpb.ReportBatchSplitResponse{Header: t.failed(pdpb.ErrorType_UNKNOWN, err.Error())}, nil
	}
	t.log.Info("region split", zap.Int("parts", len(req.Regions)), zap.Uint64("region", req.Regions[0].GetId()))
	return &pdpb.ReportBatchSplitResponse{Header: t.header()}, nil
}
