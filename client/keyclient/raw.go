package keyclient

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// sendRaw is sendTo for a response that has a text as its error.
func sendRaw[R interface{ GetError() string }](o *operation, key []byte, build func(*kvrpcpb.Context) Request,
) (R, error) {
	var resp R
	call, err := o.sendTo(key, build)
	if err != nil {
		return resp, err
	}
	if resp = call.Response.(R); resp.GetError() != "" {
		return resp, call.failure(resp.GetError())
	}
	return resp, nil
}

// RawGet returns the value of a raw key, or nil.
func (c *Client) RawGet(ctx context.Context, key []byte) ([]byte, error) {
	o, full := c.begin(ctx), c.full(key)
	resp, err := sendRaw[*kvrpcpb.RawGetResponse](&o, full, func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.RawGetRequest{Context: to, Key: full}
	})
	if err != nil || resp.NotFound {
		return nil, err
	}
	return present(resp.Value), nil
}

// RawTTL returns the remaining seconds of a raw key; 0 if it never expires.
func (c *Client) RawTTL(ctx context.Context, key []byte) (ttl uint64, found bool, err error) {
	o, full := c.begin(ctx), c.full(key)
	resp, err := sendRaw[*kvrpcpb.RawGetKeyTTLResponse](&o, full, func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.RawGetKeyTTLRequest{Context: to, Key: full}
	})
	return resp.GetTtl(), !resp.GetNotFound(), err
}

// RawWrite puts a raw key, or deletes it if the row has no value. With before, it does so only if the key
// still has that value, and otherwise returns a Conflict.
//
// It never repeats a request that may have arrived, but returns Undetermined. A second copy would replace
// what another client has written after reading the first. That also holds for a swap, whose key may have got
// its old value back.
//
// All writes take the key's latch (ForCas), or they could fall between the two steps of another client's
// swap.
func (c *Client) RawWrite(ctx context.Context, w Row, before *Row, ttl uint64) (err error) {
	o, key := c.begin(ctx), c.full(w.Key)
	o.once = true
	switch {
	case before != nil:
		err = o.swap(key, before.Value, w.Value, ttl)
	case w.Value == nil:
		_, err = sendRaw[*kvrpcpb.RawDeleteResponse](&o, key, func(to *kvrpcpb.Context) Request {
			return &kvrpcpb.RawDeleteRequest{Context: to, Key: key, ForCas: true}
		})
	default:
		_, err = sendRaw[*kvrpcpb.RawPutResponse](&o, key, func(to *kvrpcpb.Context) Request {
			return &kvrpcpb.RawPutRequest{Context: to, Key: key, Value: w.Value, Ttl: ttl, ForCas: true}
		})
	}
	if err == errLost {
		return errcode.Errorf(errcode.Undetermined, "the write has had no answer, and may be applied now or later (%v): "+
			"read the key before you repeat it", o.why)
	}
	return err
}

func (o *operation) swap(key, old, value []byte, ttl uint64) error {
	resp, err := sendRaw[*kvrpcpb.RawCASResponse](o, key, func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.RawCASRequest{
			Context: to, Key: key, PreviousValue: old, PreviousNotExist: old == nil,
			Value: value, Delete: value == nil, Ttl: ttl,
		}
	})
	if resp.GetError() != "" && errcode.Of(err) == errcode.Unavailable {
		o.why = err // a store reports its own doubt about a swap as text, so that no client repeats it
		return errLost
	}
	if err == nil && !resp.Succeed {
		return &errcode.Error{Code: errcode.Conflict, Text: "the key has another value", Key: o.user(key), RolledBack: true}
	}
	return err
}
