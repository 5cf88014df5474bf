package server

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Splitter splits regions.
type Splitter interface {
	// Split splits a region at keys, which are in stored form, in ascending order and strictly inside the
	// region. Without keys it splits the region in the middle of its data. It returns the resulting regions in
	// key order.
	Split(ctx context.Context, at storage.Target, keys [][]byte) ([]*metapb.Region, error)
}

// splitPatience is the time limit for a split if the caller does not set one.
const splitPatience = 20 * time.Second

// SplitRegion splits a region at the given keys: users' keys of transactions and of API version 2, which are
// stored in memcomparable form, or raw keys. It skips a key at which a region already begins. Without keys it
// splits the region in the middle; no TiKV client sends such a request.
func (s *Server) SplitRegion(ctx context.Context, req *kvrpcpb.SplitRegionRequest) (*kvrpcpb.SplitRegionResponse,
	error,
) {
	if s.deps.Splitter == nil {
		return nil, status.Error(codes.Unimplemented,
			"method SplitRegion not implemented: this storage has no regions to split")
	}
	start := time.Now()
	from, err := s.newCaller(req.Context)
	if err != nil {
		return nil, err
	}
	parts, err := s.splitRegion(ctx, from, req)
	first := req.SplitKey
	if len(req.SplitKeys) > 0 {
		first = req.SplitKeys[0]
	}
	mode, _ := keyspace.ModeOf(first)
	f := request.NewFailure(err, from.at.RegionID).For(s.host.ClientOf(ctx, req.Context, mode))
	s.metrics.done(splitRegion, 1, time.Since(start), f)
	resp := &kvrpcpb.SplitRegionResponse{RegionError: f.AsRegionError(), Regions: parts}
	if len(parts) == 2 {
		resp.Left, resp.Right = parts[0], parts[1] // old clients read only these
	}
	return resp, nil
}

func (s *Server) splitRegion(ctx context.Context, from *caller, req *kvrpcpb.SplitRegionRequest) ([]*metapb.Region,
	error,
) {
	if from.refusal != nil {
		return nil, from.refusal
	}
	// A split at a raw key determines the cluster's kind of data. Other boundaries are possible in each kind.
	q := applicant(splitRegion, from.rules.Layout)
	v2 := q.Version == keyspace.V2
	named := slices.DeleteFunc(append([][]byte{req.SplitKey}, req.SplitKeys...), func(key []byte) bool {
		return len(key) == 0 // not set, or rejected later
	})
	q.Uses, q.Writes, q.Claims = request.Uses{Keys: named, AnyMode: true}, true, req.IsRawKv && !v2
	q.Splits = true
	switch {
	case req.IsRawKv:
	case v2:
		q.Mode = keyspace.Txn
	default:
		q.Mode = 0
	}
	if err := s.host.AdmitIn(ctx, from.at, q); err != nil {
		return nil, err
	}
	at, err := s.splitKeys(req)
	if err != nil {
		return nil, err
	}
	patience := splitPatience
	if from.maxDuration > 0 {
		patience = min(patience, from.maxDuration)
	}
	bounded, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.deps.Splitter.Split(bounded, from.at, at)
}

// splitKeys returns a request's keys in stored form, sorted and without duplicates.
func (s *Server) splitKeys(req *kvrpcpb.SplitRegionRequest) ([][]byte, error) {
	list := slices.Clone(req.SplitKeys)
	if len(req.SplitKey) > 0 { // old clients set only this field
		list = append(list, req.SplitKey)
	}
	for i, k := range list {
		if len(k) == 0 {
			return nil, &request.InvalidError{Reason: "a region cannot be split at the empty key, where the first one begins"}
		}
		if !req.IsRawKv || req.Context.GetApiVersion() == keyspace.V2 {
			list[i] = keys.EncodeBytes(nil, k)
		}
	}
	slices.SortFunc(list, bytes.Compare)
	return slices.CompactFunc(list, bytes.Equal), nil
}
