package txn

import (
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// kvBatchGet returns the pairs of the keys that exist as of a version, in the order of the request. To
// clients, a key that is missing in the answer does not exist. So the answer contains locked keys with their
// errors, and is never truncated.
type kvBatchGet struct {
	reading
	req *kvrpcpb.BatchGetRequest
}

func (c kvBatchGet) Needs() (request.Needs, error) {
	needs, err := needsAt(c.req.Version, c.req.Context, request.Uses{Keys: c.req.Keys})
	needs.Point, needs.Resolved = len(c.req.Keys) <= request.FewKeys, c.req.Context.GetResolvedLocks()
	return needs, err
}

func (c kvBatchGet) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := mvcc.NewReader(snap)
	pairs, err := c.read(ctx, &view{
		r, snap.Region(), c.req.Version, c.req.Context, c.req.NeedCommitTs, request.Closed(snap),
	})
	refused, err := splitError(err, r.Close())
	if refused != nil {
		pairs = pairWith(refused)
	} else if many := manyLocked(pairs); len(many) > 0 {
		refused = many[0] // client-go repeats the request, and names the transactions for which it need not wait
	}
	return request.Result{
		Version: c.req.Version, Versions: r.Visited, Response: &kvrpcpb.BatchGetResponse{Pairs: pairs, Error: refused},
	}, err
}

func (c kvBatchGet) read(ctx context.Context, v *view) ([]*kvrpcpb.KvPair, error) {
	page := kvPairs{limits: &c.Limits}
	for i, key := range c.req.Keys {
		if i%request.DeadlineStride == request.DeadlineStride-1 {
			if err := request.Checkpoint(ctx); err != nil {
				return nil, err
			}
		}
		value, commitTS, err := v.get(key)
		if err = page.add(key, value, commitTS, err); err != nil {
			return nil, err
		}
	}
	return page.pairs, nil
}

func (kvBatchGet) Fail(f request.Failure) request.Response {
	refused := f.KeyError()
	return &kvrpcpb.BatchGetResponse{RegionError: f.Region, Error: refused, Pairs: pairWith(refused)}
}

// pairWith returns the pairs of a response that only has an error. The error is also in a pair, because the
// clients for Rust, Python and Java look for errors only there, and would take the response for an empty one.
// Without an error there are no pairs.
func pairWith(refused *kvrpcpb.KeyError) []*kvrpcpb.KvPair {
	if refused == nil {
		return nil
	}
	return []*kvrpcpb.KvPair{{Error: refused}}
}

// kvPairs collects the pairs of one answer.
type kvPairs struct {
	limits *request.Limits
	pairs  []*kvrpcpb.KvPair
	size   int
}

// add appends the result of reading a key: nothing if the key does not exist, and an error if it is locked.
// It returns any other error, and one if the answer becomes too large.
func (p *kvPairs) add(key, value []byte, commitTS uint64, err error) error {
	var k keyError
	if stderrors.As(err, &k) && k.Locked != nil {
		p.pairs = append(p.pairs, &kvrpcpb.KvPair{Error: k.KeyError, Key: key})
		p.size += k.Size()
		return p.limits.CheckPairs(len(p.pairs), p.size)
	}
	if err != nil || value == nil {
		return err
	}
	p.pairs = append(p.pairs, &kvrpcpb.KvPair{Key: key, Value: value, CommitTs: commitTS})
	p.size += len(key) + len(value)
	return p.limits.CheckPairs(len(p.pairs), p.size)
}
