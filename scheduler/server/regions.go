package server

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/wire"
)

// maxScan limits a scan that has no limit of its own.
const maxScan = 1 << 20

// GetRegion returns the region that a client should ask for a key. If there is none, the answer is empty, and
// the client tries again.
func (s *service) GetRegion(ctx context.Context, req *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	return s.lookup(ctx, req.GetHeader(), func(v regionView) *cluster.Region { return v.at(req.GetRegionKey()) })
}

// GetPrevRegion returns the region before the one that holds a key.
func (s *service) GetPrevRegion(ctx context.Context, req *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	return s.lookup(ctx, req.GetHeader(), func(v regionView) *cluster.Region { return v.before(req.GetRegionKey()) })
}

// GetRegionByID returns a region by its id.
func (s *service) GetRegionByID(ctx context.Context, req *pdpb.GetRegionByIDRequest) (*pdpb.GetRegionResponse, error) {
	return s.lookup(ctx, req.GetHeader(), func(v regionView) *cluster.Region { return v.byID(req.GetRegionId()) })
}

// lookup answers with one region, and always names a leader. The client for Python never removes a region
// without a leader from its cache: its reads there fail, and its commits report success but send nothing. It
// uses neither scans nor QueryRegion, so these name only leaders that have reported.
func (s *service) lookup(ctx context.Context, h *pdpb.RequestHeader, find func(regionView) *cluster.Region,
) (*pdpb.GetRegionResponse, error) {
	t, err := s.leads(h)
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.GetRegionResponse{Header: h}, nil
	}
	v := t.viewOf(s.security.CallerOf(ctx))
	t.routes.RLock()
	defer t.routes.RUnlock()
	r := find(v)
	if r == nil {
		return &pdpb.GetRegionResponse{Header: t.header()}, nil
	}
	return &pdpb.GetRegionResponse{
		Header: t.header(), Region: r.Meta, Leader: t.machine.Cluster.LikelyLeader(r),
		DownPeers: wire.DownPeers(r), PendingPeers: r.Pending,
	}, nil
}

// QueryRegion serves a stream of lookups, each a batch of ids and keys. The answer has the region id of each
// key in the order of the request, 0 for none; an unknown id has an empty region.
func (s *service) QueryRegion(stream pdpb.PD_QueryRegionServer) error {
	c := s.security.CallerOf(stream.Context())
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		t, err := s.leads(req.GetHeader())
		if err != nil {
			return err
		}
		began := time.Now()
		res := t.query(c, req)
		t.metrics.LookupsAnswered(began)
		if err := stream.Send(res); err != nil {
			return err
		}
	}
}

func (t *term) query(c rpc.Caller, req *pdpb.QueryRegionRequest) *pdpb.QueryRegionResponse {
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.QueryRegionResponse{Header: h}
	}
	res := &pdpb.QueryRegionResponse{
		Header:      t.header(),
		RegionsById: make(map[uint64]*pdpb.RegionResponse, len(req.Ids)+len(req.Keys)+len(req.PrevKeys)),
	}
	add := func(r *cluster.Region) uint64 {
		if r == nil {
			return 0
		}
		// After a split, one key of the request may get the region's state before the split, and another key its
		// current state. The answer has only one state for each id, so it contains the one whose range includes the
		// other's.
		known := res.RegionsById[r.ID()].GetRegion()
		switch {
		case known == nil, region.ContainsRange(r.Meta, known.StartKey, known.EndKey):
			res.RegionsById[r.ID()] = &pdpb.RegionResponse{
				Region: r.Meta, Leader: r.Leader, DownPeers: wire.DownPeers(r), PendingPeers: r.Pending,
			}
		case !region.ContainsRange(known, r.Meta.StartKey, r.Meta.EndKey):
			return 0
		}
		return r.ID()
	}
	defer t.metrics.LookedUp(len(req.Keys), len(req.PrevKeys), len(req.Ids), time.Now())
	v := t.viewOf(c)
	t.routes.RLock()
	defer t.routes.RUnlock()
	for _, key := range req.Keys {
		res.KeyIdMap = append(res.KeyIdMap, add(v.at(key)))
	}
	for _, key := range req.PrevKeys {
		res.PrevKeyIdMap = append(res.PrevKeyIdMap, add(v.before(key)))
	}
	for _, id := range req.Ids {
		if r := v.byID(id); add(r) == 0 && r == nil {
			res.RegionsById[id] = &pdpb.RegionResponse{}
		}
	}
	return res
}

// ScanRegions returns the regions of a range in key order, in both the old and the new form of the answer.
func (s *service) ScanRegions(ctx context.Context, req *pdpb.ScanRegionsRequest) (*pdpb.ScanRegionsResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.ScanRegionsResponse{Header: h}, nil
	}
	v := t.viewOf(s.security.CallerOf(ctx))
	t.routes.RLock()
	found := v.scan(req.GetStartKey(), req.GetEndKey(), scanLimit(req.GetLimit()))
	t.routes.RUnlock()
	res := &pdpb.ScanRegionsResponse{Header: t.header()}
	for _, r := range found {
		pb := regionPB(r)
		res.Regions = append(res.Regions, pb)
		res.RegionMetas = append(res.RegionMetas, r.Meta)
		res.Leaders = append(res.Leaders, pb.Leader)
	}
	return res, nil
}

// BatchScanRegions returns the regions of several ranges, each region once.
func (s *service) BatchScanRegions(ctx context.Context,
	req *pdpb.BatchScanRegionsRequest,
) (*pdpb.BatchScanRegionsResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.BatchScanRegionsResponse{Header: h}, nil
	}
	ranges := make([]keyrange.Range, 0, len(req.GetRanges()))
	for _, rg := range req.GetRanges() {
		ranges = append(ranges, keyrange.Range{Start: rg.StartKey, End: rg.EndKey})
	}
	if err := cluster.CheckRanges(ranges); err != nil {
		return &pdpb.BatchScanRegionsResponse{Header: t.failed(pdpb.ErrorType_UNKNOWN, err.Error())}, nil
	}
	v := t.viewOf(s.security.CallerOf(ctx))
	t.routes.RLock()
	found, whole := v.scanRanges(ranges, scanLimit(req.GetLimit()))
	t.routes.RUnlock()
	if req.GetContainAllKeyRange() && !whole {
		return &pdpb.BatchScanRegionsResponse{Header: t.failed(pdpb.ErrorType_REGIONS_NOT_CONTAIN_ALL_KEY_RANGE,
			"found a hole region in the given key ranges")}, nil
	}
	res := &pdpb.BatchScanRegionsResponse{Header: t.header()}
	for _, r := range found {
		res.Regions = append(res.Regions, regionPB(r))
	}
	return res, nil
}

func scanLimit(limit int32) int {
	if limit <= 0 {
		return maxScan
	}
	return int(limit)
}

// regionPB uses an empty message for an unknown leader, as scanning clients expect.
func regionPB(r *cluster.Region) *pdpb.Region {
	leader := r.Leader
	if leader == nil {
		leader = &metapb.Peer{}
	}
	return &pdpb.Region{Region: r.Meta, Leader: leader, DownPeers: wire.DownPeers(r), PendingPeers: r.Pending}
}
