package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// kvGet returns one key's value as of a version, or not_found.
type kvGet struct {
	reading
	req *kvrpcpb.GetRequest
	at  readAt
}

func newGet(r *request.Rules, q *kvrpcpb.GetRequest) kvGet {
	return kvGet{reading{r}, q, readAtOf(q.Version, q.Context)}
}

func (c kvGet) Needs() (request.Needs, error) {
	needs, err := needsAt(c.at.version, c.req.Context, request.OneKey(c.req.Key))
	needs.Short, needs.Present, needs.Resolved = true, c.at.present, c.req.Context.GetResolvedLocks()
	return needs, err
}

func (c kvGet) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := mvcc.NewReader(snap)
	v := view{r, snap.Region(), c.at, c.req.Context, c.req.NeedCommitTs || c.at.present, request.Closed(snap)}
	value, commitTS, err := v.get(c.req.Key)
	refused, err := splitError(err, r.Close())
	if refused != nil {
		return request.Result{
			Version: c.at.version, Response: &kvrpcpb.GetResponse{Error: refused},
			Committing: c.awaited(refused),
		}, nil
	}
	if c.at.present && value == nil {
		commitTS = atomicpb.Absent
	}
	resp := &kvrpcpb.GetResponse{Value: value, NotFound: value == nil, CommitTs: commitTS}
	return request.Result{Version: c.at.version, Versions: r.Visited, Response: resp}, err
}

// awaited returns the key of a lock for whose end the get waits in the store, or nil. A read of the present
// has no timestamp from which to compute the lock's age, so it treats the lock as new.
func (c kvGet) awaited(refused *kvrpcpb.KeyError) []byte {
	if c.at.present {
		return committing(refused, refused.GetLocked().GetLockVersion()+1)
	}
	return committing(refused, c.at.version)
}

func (kvGet) Fail(f request.Failure) request.Response {
	return &kvrpcpb.GetResponse{RegionError: f.Region, Error: f.KeyError()}
}

// kvCheckVersion is a get that only fails if gc has passed its version. A client sends it to learn whether it
// can trust a rollback (T31). It returns no data, so it is admitted wherever the requests that end
// transactions are.
type kvCheckVersion struct{ kvGet }

func (c kvCheckVersion) Needs() (request.Needs, error) {
	needs := request.Needs{Uses: request.OneKey(c.req.Key), Snapshot: true, Short: true}
	needs.AnyMode, needs.Ends = true, true
	return needs, nil
}

func (c kvCheckVersion) Execute(context.Context, storage.Snapshot, time.Time) (request.Result, error) {
	return request.Result{Version: c.req.Version, Response: &kvrpcpb.GetResponse{NotFound: true}}, nil
}
