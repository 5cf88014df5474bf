package txn

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// kvScan returns up to limit pairs as of a version. Ranges and order are those of a rawScan. A locked key
// counts as a pair, with the lock as its error: the client resolves the lock and reads that key again.
//
// TiKV's clients take fewer pairs than their limit for the end of the region. Only a client that asks for an
// atomicpb.Page gets an answer that ends at a size.
type kvScan struct {
	reading
	req *kvrpcpb.ScanRequest
	at  readAt
}

func newScan(r *request.Rules, q *kvrpcpb.ScanRequest) kvScan {
	c := kvScan{reading{r}, q, readAt{version: q.Version}}
	if c.inPages() { // only a page can confirm a read of the present
		c.at = readAtOf(q.Version, q.Context)
	}
	return c
}

func (c kvScan) inPages() bool {
	return c.req.Context.GetTxnSource()&atomicpb.InPages != 0 && c.req.Limit > 0
}

func (c kvScan) Needs() (request.Needs, error) {
	needs, err := needsAt(c.at.version, c.req.Context, request.OneRange(c.req.StartKey, c.req.EndKey, c.req.Reverse))
	needs.Passes, needs.OmitsKeyspaces, needs.Rows = c.passing, true, c.req.Limit
	needs.Point = c.req.Limit == 0 // a follower sends such a scan before each get (request.Task.ForLeader)
	// How a read from any replica is served is decided only for its first command, so it cannot leave a task
	// set.
	anyReplica := c.req.Context.GetStaleRead() || c.req.Context.GetReplicaRead()
	needs.FewRows = !needs.Point && c.req.Limit <= request.FewRows && !anyReplica
	needs.Present, needs.GiveUp = c.at.present, unconfirmedPage
	return needs, err
}

// unconfirmedPage makes a client repeat its scan of the present with a timestamp.
func unconfirmedPage() request.Response { return atomicpb.NewPage() }

// passing returns the scan for a client that has resolved the locks of some transactions.
func (c kvScan) passing(txns []uint64) request.Command {
	scan, told := *c.req, kvrpcpb.Context{}
	if scan.Context != nil {
		told = *scan.Context
	}
	told.ResolvedLocks = slices.Concat(told.ResolvedLocks, txns)
	scan.Context = &told
	return kvScan{c.reading, &scan, c.at}
}

func (c kvScan) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	err := c.AwaitClients(c.at.version, snap.Region().GetId())
	if err != nil {
		return request.Result{}, err
	}
	s := c.begin(ctx, snap)
	start, end := encodeBound(c.req.StartKey), encodeBound(c.req.EndKey)
	if s.omits && withinKeyspaces(start, end, c.req.Reverse) {
		return s.answer.result(), nil
	}
	opts, empty, err := request.ScanRange(snap.Region(), start, end, c.req.Reverse)
	if err != nil || empty || c.req.Limit == 0 {
		return s.answer.result(), err
	}
	refused, err := s.run(keyrange.Range{Start: opts.Lower, End: opts.Upper})
	result := s.answer.result()
	if refused != nil { // then there are no pairs
		result = request.Result{Response: &kvrpcpb.ScanResponse{Pairs: pairWith(refused), Error: refused}}
	}
	result.Version = c.at.version
	return result, err
}

// omitsKeyspaces reports whether a client's scans skip the keys of keyspaces.
func omitsKeyspaces(r *request.Rules, c *kvrpcpb.Context) bool {
	return c.GetApiVersion() != keyspace.V2 && r.Keyspaces != nil && r.Keyspaces()
}

// withinKeyspaces reports whether a range has only keys of keyspaces. For a client that skips these, it is
// empty in whichever region: the scheduler shows a keyspace that the client may not read as one region, so
// the client cannot cut the range at the true boundaries.
func withinKeyspaces(start, end []byte, reverse bool) bool {
	if reverse {
		start, end = end, start
	}
	return keyspace.Txn.Contains(start, end) || keyspace.Raw.Contains(start, end)
}

func (kvScan) Fail(f request.Failure) request.Response {
	refused := f.KeyError()
	return &kvrpcpb.ScanResponse{RegionError: f.Region, Error: refused, Pairs: pairWith(refused)}
}
