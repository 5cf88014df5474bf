package keyclient

import (
	"context"
	"fmt"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// InFamily returns a client for the raw keys of a column family. An empty name means the default one.
func (c *Client) InFamily(name string) *Client {
	config := c.config
	if config.family = name; name == c.config.family {
		return c
	}
	return New(c.env, config)
}

// rawResponse is a response that has a text as its error.
type rawResponse interface{ GetError() string }

// rawFailure returns the error in the rawResponse of a call, or nil.
func (c *Call) rawFailure() error {
	if text := c.Response.(rawResponse).GetError(); text != "" {
		return c.failure(text)
	}
	return nil
}

// sendRaw is sendTo for a rawResponse.
func sendRaw[R rawResponse](o *operation, key []byte, build func(*kvrpcpb.Context) Request) (resp R, _ error) {
	call, err := o.sendTo(key, build)
	if err != nil {
		return resp, err
	}
	return call.Response.(R), call.rawFailure()
}

// RawGet returns the value of a raw key, or nil.
func (c *Client) RawGet(ctx context.Context, key []byte) ([]byte, error) {
	o, full := c.begin(ctx), c.full(key)
	resp, err := sendRaw[*kvrpcpb.RawGetResponse](&o, full, func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.RawGetRequest{Context: to, Cf: c.config.family, Key: full}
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
		return &kvrpcpb.RawGetKeyTTLRequest{Context: to, Cf: c.config.family, Key: full}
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
			return &kvrpcpb.RawDeleteRequest{Context: to, Cf: c.config.family, Key: key, ForCas: true}
		})
	default:
		_, err = sendRaw[*kvrpcpb.RawPutResponse](&o, key, func(to *kvrpcpb.Context) Request {
			return &kvrpcpb.RawPutRequest{
				Context: to, Cf: c.config.family, Key: key, Value: w.Value, Ttl: ttl, ForCas: true,
			}
		})
	}
	return o.rawOutcome(err)
}

// ErrAnswerLost is in the Cause of a raw write's error if a request may have arrived, and has had no answer.
var ErrAnswerLost = errors.NewNoStackError("the store's answer was lost")

// rawOutcome makes the error of a raw write Undetermined if the write may have changed a key. The Cause is
// then the failure itself.
func (o *operation) rawOutcome(err error) error {
	switch {
	case err == errLost:
		return &errcode.Error{
			Code: errcode.Undetermined, Cause: fmt.Errorf("%w (%w)", ErrAnswerLost, o.why),
			Text: fmt.Sprintf("the write has had no answer, and may be applied now or later (%v): "+
				"read the key before you repeat it", o.why),
		}
	case err != nil && o.written:
		return &errcode.Error{Code: errcode.Undetermined, Cause: err, Text: err.Error() + "; other keys may be written"}
	}
	return err
}

func (o *operation) swap(key, old, value []byte, ttl uint64) error {
	resp, err := sendRaw[*kvrpcpb.RawCASResponse](o, key, func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.RawCASRequest{
			Context: to, Cf: o.config.family, Key: key, PreviousValue: old, PreviousNotExist: old == nil,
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
