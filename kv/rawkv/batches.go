package rawkv

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// The commands for several keys of one region.

// rawBatchGet returns the pairs of the keys that exist, in the order of the request.
type rawBatchGet struct {
	reading
	req *kvrpcpb.RawBatchGetRequest
}

func (c rawBatchGet) Needs() (request.Needs, error) {
	return request.Needs{
		Uses: request.Uses{Keys: c.req.Keys}, Snapshot: true, Point: len(c.req.Keys) <= request.FewKeys,
	}, nil
}

func (c rawBatchGet) Execute(ctx context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	cf, err := c.ParseCF(c.req.Cf)
	if err != nil {
		return request.Result{}, err
	}
	raw, resp, size := At(c.Rules, snap, now), &kvrpcpb.RawBatchGetResponse{}, 0
	ahead := c.Prefetch(c.req.Context, c.req.Keys, func(snap engine.Snapshot, key []byte) {
		_, _ = snap.Get(cf, c.stored(key))
	})
	defer ahead.End()
	for i, key := range c.req.Keys {
		if i%request.DeadlineStride == request.DeadlineStride-1 {
			if err := request.Checkpoint(ctx); err != nil {
				return request.Result{}, err
			}
		}
		ahead.At(i)
		value, _, err := raw.Get(cf, key)
		if err != nil {
			return request.Result{}, err
		}
		if value == nil {
			continue
		}
		size += len(key) + len(value)
		resp.Pairs = append(resp.Pairs, &kvrpcpb.KvPair{Key: key, Value: value})
		if err := c.Limits.CheckPairs(len(resp.Pairs), size); err != nil {
			return request.Result{}, err
		}
	}
	return request.Result{Response: resp}, nil
}

func (rawBatchGet) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawBatchGetResponse{RegionError: f.AsRegionError()}
}

// rawBatchPut atomically writes pairs of one region.
func rawBatchPut(r Rules, req *kvrpcpb.RawBatchPutRequest, now time.Time) request.Command {
	batch, err := pairs(r, req, now)
	uses := request.Uses{Keys: request.KeysOf(req.Pairs)}
	for _, pair := range req.Pairs {
		uses.Adds += len(pair.GetKey()) + len(pair.GetValue())
	}
	return &request.BlindWrite{
		Uses: uses, Batch: batch, Invalid: err, ForCAS: req.ForCas,
		Respond: func(f request.Failure) request.Response {
			return &kvrpcpb.RawBatchPutResponse{RegionError: f.Region, Error: f.Text}
		},
	}
}

func pairs(r Rules, req *kvrpcpb.RawBatchPutRequest, now time.Time) ([]storage.Modify, error) {
	ttls, err := pairTTLs(r, req)
	if err != nil {
		return nil, err
	}
	batch, size := make([]storage.Modify, 0, len(req.Pairs)), 0
	for i, pair := range req.Pairs {
		m, err := Put(r, req.Cf, pair.GetKey(), pair.GetValue(), ttls[i], now)
		if err != nil {
			return nil, err
		}
		size += entry.OpSize(len(m.Key), len(m.Value))
		batch = append(batch, m)
	}
	return batch, r.Limits.CheckEntry(size)
}

// pairTTLs returns each pair's ttl. The request has one ttl for all pairs, or one for each.
func pairTTLs(r Rules, req *kvrpcpb.RawBatchPutRequest) ([]uint64, error) {
	if !r.expires() && slices.ContainsFunc(req.Ttls, func(ttl uint64) bool { return ttl != 0 }) {
		return nil, ErrNoTTL
	}
	all := req.Ttl // deprecated, but old clients use it, and newer ones also set it to the first of ttls
	switch len(req.Ttls) {
	case 0:
	case 1:
		all = req.Ttls[0]
	case len(req.Pairs):
		return req.Ttls, nil
	default:
		return nil, &request.InvalidError{
			Reason: fmt.Sprintf("The length of ttls does not equal to the length of pairs: %d ttls, %d pairs", len(req.Ttls),
				len(req.Pairs)),
		}
	}
	return slices.Repeat([]uint64{all}, len(req.Pairs)), nil
}

// rawBatchDelete atomically deletes keys of one region.
func rawBatchDelete(r Rules, req *kvrpcpb.RawBatchDeleteRequest) request.Command {
	batch, err := deletes(r, req)
	return &request.BlindWrite{
		Uses: request.Uses{Keys: req.Keys}, Batch: batch, Invalid: err, ForCAS: req.ForCas,
		Respond: func(f request.Failure) request.Response {
			return &kvrpcpb.RawBatchDeleteResponse{RegionError: f.Region, Error: f.Text}
		},
	}
}

func deletes(r Rules, req *kvrpcpb.RawBatchDeleteRequest) ([]storage.Modify, error) {
	batch, size := make([]storage.Modify, 0, len(req.Keys)), 0
	for _, key := range req.Keys {
		m, err := Delete(r, req.Cf, key)
		if err != nil {
			return nil, err
		}
		size += entry.OpSize(len(m.Key), 0)
		batch = append(batch, m)
	}
	return batch, r.Limits.CheckEntry(size)
}
