package rawkv

import (
	"context"
	"fmt"
	"hash/crc64"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// The commands for ranges of keys.

// rawScan returns up to limit pairs of [start_key, end_key) in ascending order, or, with reverse, those of
// [end_key, start_key) in descending order.
//
// If a client receives fewer pairs than its limit, it assumes that the region has no more, and continues at
// the region's boundary. So a page must be full unless the region has no more keys, and a scan that cannot be
// completed returns an error, never a short page. For the same reason a scan must begin inside the region,
// while its end is clamped to the region.
type rawScan struct {
	reading
	req *kvrpcpb.RawScanRequest
}

func (c rawScan) Needs() (request.Needs, error) {
	uses := request.OneRange(c.req.StartKey, c.req.EndKey, c.req.Reverse)
	uses.Rows = c.req.Limit
	return request.Needs{Uses: uses, Snapshot: true}, nil
}

func (c rawScan) Execute(ctx context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	cf, err := c.ParseCF(c.req.Cf)
	if err != nil {
		return request.Result{}, err
	}
	pairs, err := scan(ctx, c.Rules, At(c.Rules, snap, now), cf, c.req)
	return request.Result{Response: &kvrpcpb.RawScanResponse{Kvs: pairs}}, err
}

func (rawScan) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawScanResponse{RegionError: f.AsRegionError()}
}

// scan returns the pairs of one page.
func scan(ctx context.Context, r Rules, snap Snapshot, cf engine.CF, req *kvrpcpb.RawScanRequest) (
	pairs []*kvrpcpb.KvPair, err error,
) {
	opts, empty, err := request.ScanRange(snap.Region(), r.stored(req.StartKey), r.stored(req.EndKey), req.Reverse)
	if err != nil || empty || req.Limit == 0 {
		return nil, err
	}
	opts.KeyOnly = req.KeyOnly
	size, page := 0, request.Pairs{}
	err = snap.each(ctx, cf, opts, req.Reverse, func(key, value []byte) (bool, error) {
		size += len(key) + len(value)
		if err := r.Limits.CheckPairs(len(page.List)+1, size); err != nil {
			return false, fmt.Errorf("%w: ask for fewer than %d rows", err, req.Limit)
		}
		page.Add(page.Clone(key), page.Clone(value))
		return len(page.List) < int(req.Limit), nil
	})
	if err != nil {
		return nil, err
	}
	return page.List, nil
}

// rawBatchScan scans each range like rawScan, with each_limit as the limit, and all of them on one snapshot.
// A range without an end ends at the start of the next one; the last range ends with the region.
type rawBatchScan struct {
	reading
	req *kvrpcpb.RawBatchScanRequest
}

func (c rawBatchScan) Needs() (request.Needs, error) {
	needs := request.Needs{Uses: request.Uses{Rows: c.req.EachLimit}, Snapshot: true}
	for i, r := range c.req.Ranges {
		needs.Ranges = append(needs.Ranges, request.OneRange(r.GetStartKey(), c.end(i), c.req.Reverse).Ranges...)
	}
	return needs, nil
}

// end returns the key at which the scan of a range ends.
func (c rawBatchScan) end(i int) []byte {
	end := c.req.Ranges[i].GetEndKey()
	if len(end) == 0 && i+1 < len(c.req.Ranges) {
		return c.req.Ranges[i+1].GetStartKey()
	}
	return end
}

func (c rawBatchScan) Execute(ctx context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	cf, err := c.ParseCF(c.req.Cf)
	if err != nil {
		return request.Result{}, err
	}
	raw, resp, size := At(c.Rules, snap, now), &kvrpcpb.RawBatchScanResponse{}, 0
	for i, r := range c.req.Ranges {
		one := &kvrpcpb.RawScanRequest{
			StartKey: r.GetStartKey(), EndKey: c.end(i), Limit: c.req.EachLimit, KeyOnly: c.req.KeyOnly,
			Reverse: c.req.Reverse,
		}
		page, err := scan(ctx, c.Rules, raw, cf, one)
		for _, pair := range page {
			size += len(pair.Key) + len(pair.Value)
		}
		if err == nil {
			err = c.Limits.CheckPairs(len(resp.Kvs)+len(page), size)
		}
		if err == nil {
			err = request.Checkpoint(ctx)
		}
		if err != nil {
			return request.Result{}, err
		}
		resp.Kvs = append(resp.Kvs, page...)
	}
	return request.Result{Response: resp}, nil
}

// Fail returns a region error, because the response has no field for a text, and clients would ignore a text
// in a pair.
func (rawBatchScan) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawBatchScanResponse{RegionError: f.AsRegionError()}
}

// rawChecksum returns a checksum of the ranges' pairs in the default column family: the exclusive or of their
// CRC-64 (ECMA) digests, each over key and value, the number of pairs, and the size of their keys and values.
// Each range must start in the region and is clamped to it, so that a client can combine the results of
// neighbouring regions.
type rawChecksum struct {
	reading
	req *kvrpcpb.RawChecksumRequest
}

func (c rawChecksum) Needs() (request.Needs, error) {
	needs := request.Needs{Snapshot: true}
	for _, r := range c.req.Ranges {
		needs.Ranges = append(needs.Ranges, request.KeyRange{Start: r.GetStartKey(), End: r.GetEndKey()})
	}
	return needs, nil
}

func (c rawChecksum) Execute(ctx context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	if c.req.Algorithm != kvrpcpb.ChecksumAlgorithm_Crc64_Xor {
		return request.Result{}, &request.InvalidError{Reason: fmt.Sprintf("unknown checksum algorithm %s: there is %s", c.req.Algorithm,
			kvrpcpb.ChecksumAlgorithm_Crc64_Xor)}
	}
	raw, table, sums := At(c.Rules, snap, now), crc64.MakeTable(crc64.ECMA), &kvrpcpb.RawChecksumResponse{}
	for _, r := range c.req.Ranges {
		opts, empty, err := request.ScanRange(snap.Region(), c.stored(r.GetStartKey()), c.stored(r.GetEndKey()), false)
		if err == nil && !empty {
			err = raw.each(ctx, engine.Default, opts, false, func(key, value []byte) (bool, error) {
				sums.Checksum ^= crc64.Update(crc64.Checksum(key, table), table, value)
				sums.TotalKvs++
				sums.TotalBytes += uint64(len(key) + len(value))
				return true, nil
			})
		}
		if err == nil {
			err = request.Checkpoint(ctx)
		}
		if err != nil {
			return request.Result{}, err
		}
	}
	return request.Result{Response: sums}, nil
}

// Fail returns a region error, because clients ignore the response's text and would take its zeros for the
// checksum.
func (rawChecksum) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawChecksumResponse{RegionError: f.AsRegionError()}
}

// rawDeleteRange deletes [start_key, end_key) of one column family. The range must lie in one region.
func rawDeleteRange(r Rules, req *kvrpcpb.RawDeleteRangeRequest) request.Command {
	cf, err := r.ParseCF(req.Cf)
	var empty bool
	if err == nil {
		empty, err = request.CheckRange(req.StartKey, req.EndKey)
	}
	var batch []storage.Modify
	if !empty {
		batch = []storage.Modify{{Op: storage.DeleteRange, CF: cf, Key: r.stored(req.StartKey), Value: r.stored(req.EndKey)}}
	}
	return &request.BlindWrite{
		Uses: request.OneRange(req.StartKey, req.EndKey, false), Batch: batch, Invalid: err,
		ForCAS: true, DeletesRange: true, // the request has no for_cas with which a client could ask for this
		Respond: func(f request.Failure) request.Response {
			return &kvrpcpb.RawDeleteRangeResponse{RegionError: f.Region, Error: f.Text}
		},
	}
}
