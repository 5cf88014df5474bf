package keyclient

import (
	"bytes"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
)

// The writes of this file follow the rules of RawWrite, and are not atomic.
//
// A caller cannot repeat a batch that has failed, because some of its requests may have been applied. So the
// batch itself waits while disks are full, and divides a request whose size a store refuses.

// RawPut is a row of RawPutAll. It expires after TTL seconds; 0 means never.
type RawPut struct {
	Key, Value []byte
	TTL        uint64
}

// RawPutAll puts raw keys. If a key occurs twice, its last value remains.
func (c *Client) RawPutAll(ctx context.Context, rows []RawPut) error {
	var spans []span
	for i, row := range slices.Backward(rows) {
		spans = append(spans, span{Range: keyrange.Range{Start: row.Key}, index: i, size: len(row.Value)})
	}
	return c.sendRawBatch(ctx, spans, func(in []span, to *kvrpcpb.Context) Request {
		req := &kvrpcpb.RawBatchPutRequest{Context: to, Cf: c.config.family, ForCas: true}
		for _, s := range in {
			req.Pairs = append(req.Pairs, &kvrpcpb.KvPair{Key: s.Start, Value: rows[s.index].Value})
			req.Ttls = append(req.Ttls, rows[s.index].TTL)
		}
		return req
	})
}

// RawDeleteAll deletes raw keys.
func (c *Client) RawDeleteAll(ctx context.Context, keys [][]byte) error {
	return c.sendRawBatch(ctx, keySpans(keys), func(in []span, to *kvrpcpb.Context) Request {
		return &kvrpcpb.RawBatchDeleteRequest{Context: to, Cf: c.config.family, Keys: keysOf(in), ForCas: true}
	})
}

// sendRawBatch writes the spans of users' keys. It keeps only the first span of each key, because parallel
// requests are applied in any order.
func (c *Client) sendRawBatch(ctx context.Context, spans []span, build func([]span, *kvrpcpb.Context) Request) error {
	for i := range spans {
		spans[i].Start = c.full(spans[i].Start)
	}
	slices.SortStableFunc(spans, func(a, b span) int { return bytes.Compare(a.Start, b.Start) })
	spans = slices.CompactFunc(spans, func(a, b span) bool { return bytes.Equal(a.Start, b.Start) })
	o := c.begin(ctx)
	o.once, o.rawBatch = true, true
	err := o.sendAll(spans, build, func(_ []span, call *Call) ([]span, error) { return nil, call.rawFailure() })
	return o.rawOutcome(err)
}

// mayHaveWritten reports whether the call of a raw write was applied, or may be.
func mayHaveWritten(call Call) bool {
	if call.Response == nil {
		return !call.Unsent
	}
	if refusal := call.Response.GetRegionError(); refusal != nil {
		return refusal.StaleCommand != nil
	}
	return call.Response.(rawResponse).GetError() == ""
}

// halved returns the spans of a batch with such sizes that a request carries at most half of them.
func (b batch) halved() []span {
	for i := range b.spans {
		b.spans[i].size = max(b.spans[i].size, batchBytes/(len(b.spans)/2))
	}
	return b.spans
}

// RawDeleteRange deletes the raw keys of a range that lie in its first region, so that the caller can limit
// the time for each region. It returns the remaining range, unless it has ended.
func (c *Client) RawDeleteRange(ctx context.Context, in keyrange.Range) (rest keyrange.Range, ended bool, _ error) {
	o, full, part := c.begin(ctx), c.fullRange(in), keyrange.Range{}
	o.once = true
	locate := func() (*route, error) { return c.locate(ctx, full.Start) }
	call, err := o.send(locate, func(r *route, to *kvrpcpb.Context) Request {
		part = full.Intersect(r.Range)
		return &kvrpcpb.RawDeleteRangeRequest{Context: to, Cf: c.config.family, StartKey: part.Start, EndKey: part.End}
	})
	if err == nil {
		err = call.rawFailure()
	}
	if err != nil {
		return in, false, o.rawOutcome(err)
	}
	return keyrange.Range{Start: c.user(part.End), End: in.End}, bytes.Equal(part.End, full.End), nil
}
