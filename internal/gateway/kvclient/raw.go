package kvclient

import (
	"context"
	stderrors "errors"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// applyRaw applies a valid request with writes to raw keys.
func (c *Client) applyRaw(ctx context.Context, r *Request) (Result, error) {
	if len(r.reads()) > 0 {
		return c.repeat(ctx, r, c.swap)
	}
	rows, err := r.evaluate(nil)
	if err != nil {
		return Result{}, err
	}
	writes := rows
	if len(r.Keys()) == 1 {
		writes = rows[len(rows)-1:]
	}
	ctx, t, cancel := beginWrite(ctx)
	defer cancel()
	var partial atomic.Bool
	err = each(len(writes), func(i int) error {
		err := c.writeRaw(ctx, writes[i], r.TTL)
		if err == nil {
			partial.Store(true)
		}
		return err
	})
	switch err = t.explain(err); {
	case err != nil && partial.Load():
		return Result{}, Errorf(Undetermined, "only some of the keys were written: %v", err)
	case err != nil && t.inDoubt():
		return Result{}, unanswered(err)
	}
	return committed(rows, 0), err
}

func unanswered(cause any) error {
	return Errorf(Undetermined, "the write has had no answer, and may be applied now or later (%v)", cause)
}

// writeRaw puts or deletes a key. With ForCas, the write cannot fall between the two steps of a swap.
func (c *Client) writeRaw(ctx context.Context, w Row, ttl uint64) (err error) {
	if w.Value == nil {
		_, err = call[kvrpcpb.RawDeleteResponse](ctx, c, w.Key, tikvrpc.CmdRawDelete,
			&kvrpcpb.RawDeleteRequest{Key: w.Key, ForCas: true})
		return err
	}
	_, err = call[kvrpcpb.RawPutResponse](ctx, c, w.Key, tikvrpc.CmdRawPut,
		&kvrpcpb.RawPutRequest{Key: w.Key, Value: w.Value, Ttl: ttl, ForCas: true})
	return err
}

// swap makes one attempt to apply a request for one raw key: it reads the value, and replaces it unless it
// has changed since.
func (c *Client) swap(ctx context.Context, r *Request) (Result, error) {
	before, err := c.getAll(ctx, Snapshot{}, r.reads(), r.Admit)
	if err != nil {
		return Result{}, err
	}
	rows, err := r.evaluate(before)
	if err != nil {
		return Result{}, err
	}
	ctx, t, cancel := beginWrite(ctx)
	defer cancel()
	old, next := before[0], rows[len(rows)-1]
	res, err := call[kvrpcpb.RawCASResponse](ctx, c, old.Key, tikvrpc.CmdRawCompareAndSwap, &kvrpcpb.RawCASRequest{
		Key: old.Key, PreviousValue: old.Value, PreviousNotExist: old.Value == nil,
		Value: next.Value, Delete: next.Value == nil, Ttl: r.TTL,
	})
	_, fromStore := stderrors.AsType[storeError](err)
	switch {
	case err == nil && res.Succeed:
		return committed(rows, 0), nil
	case err == nil && t.inDoubt(): // the first request may have caused the mismatch of the second
		return Result{}, unanswered("its repetition has found another value")
	case err == nil:
		return Result{}, again{errContention}
	case t.inDoubt() || fromStore && CodeOf(classify(err)) == Unavailable: // a store reports its own doubt as text
		return Result{}, unanswered(err)
	}
	return Result{}, t.explain(err)
}
