package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// kvGet returns one key's value as of a version, or not_found.
type kvGet struct {
	reading
	req *kvrpcpb.GetRequest
}

func (c kvGet) Needs() (request.Needs, error) {
	needs, err := needsAt(c.req.Version, c.req.Context, request.OneKey(c.req.Key))
	needs.Short, needs.Resolved = true, c.req.Context.GetResolvedLocks()
	return needs, err
}

func (c kvGet) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := mvcc.NewReader(snap)
	v := view{r, snap.Region(), c.req.Version, c.req.Context, c.req.NeedCommitTs, request.Closed(snap)}
	value, commitTS, err := v.get(c.req.Key)
	refused, err := splitError(err, r.Close())
	if refused != nil {
		return request.Result{
			Version: c.req.Version, Response: &kvrpcpb.GetResponse{Error: refused},
			Committing: committing(refused, c.req.Version),
		}, nil
	}
	resp := &kvrpcpb.GetResponse{Value: value, NotFound: value == nil, CommitTs: commitTS}
	return request.Result{Version: c.req.Version, Versions: r.Visited, Response: resp}, err
}

func (kvGet) Fail(f request.Failure) request.Response {
	return &kvrpcpb.GetResponse{RegionError: f.Region, Error: f.KeyError()}
}

// kvCheckVersion is a get that only fails if gc has passed its version. A client sends it to learn whether it
// can trust a rollback (T31). It returns no data, and so may pass where only the ends of transactions do.
type kvCheckVersion struct{ kvGet }

func (c kvCheckVersion) Needs() (request.Needs, error) {
	needs := request.Needs{Uses: request.OneKey(c.req.Key), Snapshot: true, Short: true}
	needs.AnyMode, needs.Ends = true, true
	return needs, nil
}

func (c kvCheckVersion) Execute(context.Context, storage.Snapshot, time.Time) (request.Result, error) {
	return request.Result{Version: c.req.Version, Response: &kvrpcpb.GetResponse{NotFound: true}}, nil
}
