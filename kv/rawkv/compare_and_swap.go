package rawkv

import (
	"bytes"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// rawCompareAndSwap writes value if the key's present value is previous_value, or, with previous_not_exist,
// if the key does not exist. With delete it deletes the key instead, and ignores value and ttl. It returns
// the previous value.
//
// On this store, the latch excludes all other compare-and-swaps of the key, all writes with for_cas, and
// deletions of ranges, from the snapshot until the write ends. The snapshot's term excludes writes of another
// leader. A write without for_cas uses no latch, so it can take effect between the comparison and the write
// of a swap, which then overwrites it.
type rawCompareAndSwap struct {
	Rules
	req *kvrpcpb.RawCASRequest
}

// Needs allows one attempt only: a repeated swap could find the result of its first attempt and report a
// failure.
func (c rawCompareAndSwap) Needs() (request.Needs, error) {
	m, err := c.write(time.Time{})
	uses := request.OneKey(c.req.Key)
	if !c.req.Delete {
		uses.Adds = len(c.req.Key) + len(c.req.Value)
	}
	return request.Needs{Latches: [][]byte{m.Key}, Swaps: true, Snapshot: true, Once: true, Uses: uses}, err
}

// write returns the write for the case that the comparison succeeds.
func (c rawCompareAndSwap) write(now time.Time) (storage.Modify, error) {
	if c.req.Delete {
		return Delete(c.Rules, c.req.Cf, c.req.Key)
	}
	return Put(c.Rules, c.req.Cf, c.req.Key, c.req.Value, c.req.Ttl, now)
}

func (c rawCompareAndSwap) Execute(_ context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	m, err := c.write(now)
	if err != nil {
		return request.Result{}, err
	}
	raw := At(c.Rules, snap, now)
	value, _, err := raw.Get(m.CF, c.req.Key)
	resp := &kvrpcpb.RawCASResponse{PreviousNotExist: value == nil, PreviousValue: value}
	result := request.Result{Response: resp}
	if resp.PreviousNotExist == c.req.PreviousNotExist && (value == nil || bytes.Equal(value, c.req.PreviousValue)) {
		resp.Succeed, result.Writes = true, []storage.Modify{m}
	}
	return result, err
}

func (rawCompareAndSwap) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawCASResponse{RegionError: f.Region, Error: f.Text}
}
