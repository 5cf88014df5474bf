package txn

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/atomicpb"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/region"
)

// kvScan returns up to limit pairs as of a version. Ranges and order are those of a rawScan, and it never
// returns a short page either. A locked key counts as a pair, with the lock as its error: the client resolves
// the lock and reads that key again.
type kvScan struct {
	reading
	req *kvrpcpb.ScanRequest
}

func (c kvScan) Needs() (request.Needs, error) {
	needs, err := needsAt(c.req.Version, c.req.Context, request.OneRange(c.req.StartKey, c.req.EndKey, c.req.Reverse))
	needs.Passes, needs.OmitsKeyspaces, needs.Rows = c.passing, true, c.req.Limit
	needs.Point = c.req.Limit == 0 // a follower sends such a scan before each get (request.Task.ForLeader)
	// How a read from any replica is served is decided only for its first command, so it cannot leave a group.
	anyReplica := c.req.Context.GetStaleRead() || c.req.Context.GetReplicaRead()
	needs.FewRows = !needs.Point && c.req.Limit <= request.FewRows && !anyReplica
	return needs, err
}

// passing returns the scan for a client that has resolved the locks of some transactions.
func (c kvScan) passing(txns []uint64) request.Command {
	scan, told := *c.req, kvrpcpb.Context{}
	if scan.Context != nil {
		told = *scan.Context
	}
	told.ResolvedLocks = slices.Concat(told.ResolvedLocks, txns)
	scan.Context = &told
	return kvScan{c.reading, &scan}
}

func (c kvScan) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	err := c.AwaitClients(c.req.Version, snap.Region().GetId())
	if err != nil {
		return request.Result{}, err
	}
	start, end := encodeBound(c.req.StartKey), encodeBound(c.req.EndKey)
	if omitsKeyspaces(c.Rules, c.req.Context) && withinKeyspaces(start, end, c.req.Reverse) {
		return request.Result{Response: &kvrpcpb.ScanResponse{}}, nil
	}
	opts, empty, err := request.ScanRange(snap.Region(), start, end, c.req.Reverse)
	if err != nil || empty || c.req.Limit == 0 {
		return request.Result{Response: &kvrpcpb.ScanResponse{}}, err
	}
	v := view{region: snap.Region(), version: c.req.Version, context: c.req.Context, closed: request.Closed(snap)}
	s, err := c.newScanner(snap, opts, v.seesLocks() && c.req.SampleStep == 0)
	if err != nil {
		return request.Result{}, err
	}
	v.Reader = &s.Reader
	pairs, err := c.scan(ctx, s, &v)
	refused, err := splitError(err, s.Close())
	result := request.Result{Version: c.req.Version, ManyLocked: manyLocked(pairs)}
	if refused != nil { // then there are no pairs
		pairs = pairWith(refused)
	}
	result.Response = &kvrpcpb.ScanResponse{Pairs: pairs, Error: refused}
	return result, err
}

// newScanner returns a scanner that searches for locks only where the leader knows that there may be some.
func (c kvScan) newScanner(snap storage.Snapshot, opts engine.IterOptions, locks bool) (*mvcc.Scanner, error) {
	mayBeLocked, known := request.MayBeLocked(snap)
	s, err := mvcc.NewScanner(snap, opts, c.req.Reverse, locks && !known)
	if err == nil && locks && known {
		// A request's range may exceed the region, and a write that a split has rejected leaves its keys noted.
		s.OnlyLocksOn(slices.DeleteFunc(mayBeLocked, func(key []byte) bool { return !region.Contains(snap.Region(), key) }))
	}
	return s, err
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

func (c kvScan) scan(ctx context.Context, s *mvcc.Scanner, v *view) ([]*kvrpcpb.KvPair, error) {
	page := kvPairs{limits: &c.Limits}
	page.Expect(int(c.req.Limit))
	omits := omitsKeyspaces(c.Rules, c.req.Context)
	key := make([]byte, 0, 64) // reused, because most keys of an old range are deleted
	for visited, found := 0, uint32(0); len(page.List) < int(c.req.Limit); visited++ {
		if visited%request.DeadlineStride == request.DeadlineStride-1 {
			if err := request.Checkpoint(ctx); err != nil {
				return nil, err
			}
		}
		encoded, l, err := s.Next()
		if err != nil || encoded == nil {
			return page.List, err
		}
		if _, ok := keyspace.ModeOf(encoded); ok && omits {
			continue
		}
		key, err = memcomparable.AppendKey(key[:0], encoded)
		if err != nil {
			return nil, err
		}
		value, commitTS, err := c.read(v, &page.Pairs, key, encoded, l)
		if err == nil && value == nil {
			continue
		}
		if err == nil {
			if found++; c.req.SampleStep > 0 && (found-1)%c.req.SampleStep != 0 {
				continue
			}
		}
		if err = page.add(page.Clone(key), value, commitTS, err); err != nil {
			return nil, err
		}
	}
	return page.List, nil
}

// read returns a key's value, or nil, and its commit timestamp if the client wants that. With key_only, the
// value is empty.
func (c kvScan) read(v *view, page *request.Pairs, key, encoded []byte, l *keys.Lock,
) (value []byte, commitTS uint64, err error) {
	if l != nil {
		key = page.Clone(key) // the error of a locked key keeps it
	}
	if done, value, err := v.pass(key, encoded, l); done || err != nil {
		return value, 0, err
	}
	rec, err := v.Change(encoded, v.version)
	if err != nil || rec == nil || rec.Kind == keys.KindDelete {
		return nil, 0, err
	}
	if c.req.Context.GetTxnSource() == atomicpb.WithVersions {
		commitTS = rec.CommitTS
	}
	switch {
	case c.req.KeyOnly:
		value = []byte{}
	case rec.Write.Value != nil:
		value = page.Clone(rec.Write.Value)
	default:
		value, err = v.Value(encoded, rec.StartTS, nil)
	}
	return value, commitTS, err
}

func (kvScan) Fail(f request.Failure) request.Response {
	refused := f.KeyError()
	return &kvrpcpb.ScanResponse{RegionError: f.Region, Error: refused, Pairs: pairWith(refused)}
}
