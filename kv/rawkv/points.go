package rawkv

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// The commands for one key.

// rawGet returns one key's value, or not_found.
type rawGet struct {
	reading
	req *kvrpcpb.RawGetRequest
}

func (c rawGet) Needs() (request.Needs, error) {
	return request.Needs{Uses: request.OneKey(c.req.Key), Snapshot: true, Short: true}, nil
}

func (c rawGet) Execute(_ context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	cf, err := c.ParseCF(c.req.Cf)
	if err != nil {
		return request.Result{}, err
	}
	raw := At(c.Rules, snap, now)
	value, _, err := raw.Get(cf, c.req.Key)
	return request.Result{Response: &kvrpcpb.RawGetResponse{Value: value, NotFound: value == nil}}, err
}

func (rawGet) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawGetResponse{RegionError: f.Region, Error: f.Text}
}

// rawGetKeyTTL returns the seconds until a key expires, 0 if it never expires, or not_found. It requires TTL
// mode.
type rawGetKeyTTL struct {
	reading
	req *kvrpcpb.RawGetKeyTTLRequest
}

func (c rawGetKeyTTL) Needs() (request.Needs, error) {
	return request.Needs{Uses: request.OneKey(c.req.Key), Snapshot: true, Point: true}, nil
}

func (c rawGetKeyTTL) Execute(_ context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	if !c.expires() {
		return request.Result{}, errTTLUnknown
	}
	cf, err := c.ParseCF(c.req.Cf)
	if err != nil {
		return request.Result{}, err
	}
	raw := At(c.Rules, snap, now)
	value, expiry, err := raw.Get(cf, c.req.Key)
	resp := &kvrpcpb.RawGetKeyTTLResponse{NotFound: value == nil}
	if expiry != 0 {
		resp.Ttl = expiry - raw.now // at least 1, because the key has not expired
	}
	return request.Result{Response: resp}, err
}

func (rawGetKeyTTL) Fail(f request.Failure) request.Response {
	return &kvrpcpb.RawGetKeyTTLResponse{RegionError: f.Region, Error: f.Text}
}

var errTTLUnknown = &request.InvalidError{
	Reason: "get ttl on non-ttl store: values expire only in a cluster whose stores were made with storage.enable-ttl = true",
}

// rawPut writes one pair.
func rawPut(r Rules, req *kvrpcpb.RawPutRequest, now time.Time) request.Command {
	m, err := Put(r, req.Cf, req.Key, req.Value, req.Ttl, now)
	return &request.BlindWrite{
		Uses:  request.Uses{Keys: [][]byte{req.Key}, Adds: len(req.Key) + len(req.Value)},
		Batch: []storage.Modify{m}, Point: true, Invalid: err, ForCAS: req.ForCas,
		Respond: func(f request.Failure) request.Response {
			return &kvrpcpb.RawPutResponse{RegionError: f.Region, Error: f.Text}
		},
	}
}

// rawDelete deletes one key. It succeeds if the key does not exist.
func rawDelete(r Rules, req *kvrpcpb.RawDeleteRequest) request.Command {
	m, err := Delete(r, req.Cf, req.Key)
	return &request.BlindWrite{
		Uses: request.OneKey(req.Key), Batch: []storage.Modify{m}, Point: true, Invalid: err, ForCAS: req.ForCas,
		Respond: func(f request.Failure) request.Response {
			return &kvrpcpb.RawDeleteResponse{RegionError: f.Region, Error: f.Text}
		},
	}
}
