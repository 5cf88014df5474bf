package txn

import (
	"context"
	stderrors "errors"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// kvBatchGet returns the pairs of the keys that exist as of a version, in the order of the request. To
// clients, a key that is missing in the answer does not exist. So the answer contains locked keys with their
// errors, and is never truncated.
type kvBatchGet struct {
	reading
	req *kvrpcpb.BatchGetRequest
	// large is set once the values have turned out to be too large for a short command.
	large bool
}

// maxShortAnswer is the size of values above which a batch get stops, and starts again outside its task set.
const maxShortAnswer = 64 << 10

var errLargeAnswer = errors.New("the answer is too large for a short command")

// short reports whether the command shares its snapshot with others. A read from any replica does not,
// because how it is served is decided only for a request's first command.
func (c kvBatchGet) short() bool {
	return !c.large && len(c.req.Keys) <= request.FewKeys && !c.req.Context.GetStaleRead() &&
		!c.req.Context.GetReplicaRead()
}

func (c kvBatchGet) Needs() (request.Needs, error) {
	needs, err := needsAt(c.req.Version, c.req.Context, request.Uses{Keys: c.req.Keys})
	needs.Point, needs.Resolved = len(c.req.Keys) <= request.FewKeys, c.req.Context.GetResolvedLocks()
	needs.Short = c.short()
	return needs, err
}

func (c kvBatchGet) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := mvcc.NewReader(snap)
	pairs, err := c.read(ctx, snap, &view{
		r, snap.Region(), readAt{version: c.req.Version}, c.req.Context, c.req.NeedCommitTs, request.Closed(snap),
	})
	refused, err := splitError(err, r.Close())
	if stderrors.Is(err, errLargeAnswer) {
		return request.Result{Next: kvBatchGet{c.reading, c.req, true}}, nil
	}
	if refused != nil {
		pairs = pairWith(refused)
	} else if many := manyLocked(pairs); len(many) > 0 {
		refused = many[0] // client-go repeats the request, and names the transactions for which it need not wait
	}
	result := request.Result{
		Version: c.req.Version, Versions: r.Visited, Response: &kvrpcpb.BatchGetResponse{Pairs: pairs, Error: refused},
	}
	if c.short() {
		result.Committing = c.awaited(pairs)
	}
	return result, err
}

// awaited returns the key of the lock for which the command waits, or nil. A large answer is sent at once:
// no limit counts its memory during a wait, and its values would be read twice.
func (c kvBatchGet) awaited(pairs []*kvrpcpb.KvPair) (key []byte) {
	size := 0
	for _, p := range pairs {
		if size += len(p.Value); key == nil {
			key = committing(p.Error, c.req.Version)
		}
	}
	if size > maxShortAnswer {
		return nil
	}
	return key
}

func (c kvBatchGet) read(ctx context.Context, snap storage.Snapshot, v *view) ([]*kvrpcpb.KvPair, error) {
	page, get := kvPairs{limits: &c.Limits}, v.get
	page.Expect(len(c.req.Keys))
	if c.req.Context.GetTxnSource()&atomicpb.LastChanges != 0 {
		gaps, err := readGaps(snap)
		if err != nil {
			return nil, err
		}
		get = func(key []byte) ([]byte, uint64, error) { return v.lastChange(key, gaps) }
	}
	ahead := c.Prefetch(c.req.Context, c.req.Keys, mvcc.LoadValue)
	defer ahead.End()
	for i, key := range c.req.Keys {
		if i%request.DeadlineStride == request.DeadlineStride-1 {
			if err := request.Checkpoint(ctx); err != nil {
				return nil, err
			}
		}
		if page.size > maxShortAnswer && c.short() {
			return nil, errLargeAnswer
		}
		ahead.At(i)
		value, commitTS, err := get(key)
		if err = page.add(key, value, commitTS, err); err != nil {
			return nil, err
		}
	}
	return page.List, nil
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
	request.Pairs
	limits *request.Limits
	size   int
}

// add appends the result of reading a key: nothing if the key does not exist, and an error if it is locked.
// It returns any other error, and one if the answer becomes too large.
func (p *kvPairs) add(key, value []byte, commitTS uint64, err error) error {
	if k, ok := asKeyError(err); ok && k.Locked != nil {
		p.Add(key, nil).Error = k.KeyError
		p.size += k.Size()
		return p.limits.CheckPairs(len(p.List), p.size)
	}
	if err != nil || value == nil {
		return err
	}
	p.Add(key, value).CommitTs = commitTS
	p.size += len(key) + len(value)
	return p.limits.CheckPairs(len(p.List), p.size)
}
