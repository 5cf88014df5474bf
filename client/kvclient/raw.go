package kvclient

import (
	"context"
	"sync/atomic"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// writeRaw writes rows of different raw keys, each by itself. A row without a value deletes its key. If the
// request has read, it has only one key, and that is written only if it still has its row in before.
func (c *Client) writeRaw(ctx context.Context, writes, before []Row, ttl uint64) error {
	ctx, t, cancel := beginWrite(ctx)
	defer cancel()
	var partial atomic.Bool
	err := each(len(writes), func(i int) error {
		err := c.sendRaw(ctx, writes[i], before, ttl)
		if err == nil {
			partial.Store(true)
		}
		return err
	})
	switch err = t.explain(err); {
	case err == nil:
		return nil
	case partial.Load():
		return Errorf(Undetermined, "only some of the keys were written: %v", err)
	case t.inDoubt() && err == errContention: // the first swap may have caused the mismatch of the second
		err = errors.New("its repetition has found another value")
	case !t.inDoubt():
		return err
	}
	return Errorf(Undetermined, "the write has had no answer, and may be applied now or later (%v)", err)
}

// sendRaw sends a compare-and-swap, a delete or a put. With ForCas, a write cannot fall between the two steps
// of another one's swap.
func (c *Client) sendRaw(ctx context.Context, w Row, before []Row, ttl uint64) (err error) {
	switch {
	case len(before) > 0:
		var res *kvrpcpb.RawCASResponse
		res, err = call[kvrpcpb.RawCASResponse](ctx, c, w.Key, tikvrpc.CmdRawCompareAndSwap, &kvrpcpb.RawCASRequest{
			Key: w.Key, PreviousValue: before[0].Value, PreviousNotExist: before[0].Value == nil,
			Value: w.Value, Delete: w.Value == nil, Ttl: ttl,
		})
		if err == nil && !res.Succeed {
			return errContention
		}
	case w.Value == nil:
		_, err = call[kvrpcpb.RawDeleteResponse](ctx, c, w.Key, tikvrpc.CmdRawDelete,
			&kvrpcpb.RawDeleteRequest{Key: w.Key, ForCas: true})
	default:
		_, err = call[kvrpcpb.RawPutResponse](ctx, c, w.Key, tikvrpc.CmdRawPut,
			&kvrpcpb.RawPutRequest{Key: w.Key, Value: w.Value, Ttl: ttl, ForCas: true})
	}
	return err
}
