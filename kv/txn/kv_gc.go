package txn

import (
	"cmp"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// GCPageRequest (gc) deletes the versions that no reader at or above SafePoint needs, on one page of a
// region. A store sends it to itself for the regions that it leads, once all stores reject older readers.
type GCPageRequest struct {
	Context   *kvrpcpb.Context
	SafePoint uint64
	// Collected is the safe point of an earlier pass over the whole region, or 0. Only keys with a record at or
	// above it can have new garbage.
	Collected uint64
	// From is the encoded key at which the page begins; empty means the region's start.
	From []byte
}

// GetContext implements Request.
func (r *GCPageRequest) GetContext() *kvrpcpb.Context { return r.Context }

// GCPage is the answer to a GCPageRequest.
type GCPage struct {
	kvrpcpb.GCResponse
	// Visited is the number of keys on the page, and Deleted the number of deleted records and values.
	Visited, Deleted int
	// Next is the start of the next page; empty means that there is none.
	Next []byte
}

// The limits of a page.
const (
	collectVisits  = 512
	collectRecords = 256
)

// kvGC searches for keys with garbage. Another command deletes it, because that needs latches on the
// keys: for instance, a late rollback may rewrite a record that this command has just read, to mark it.
type kvGC struct {
	writing
	req *GCPageRequest
}

func (kvGC) Needs() (request.Needs, error) {
	return request.Needs{Snapshot: true, OnFullDisk: true}, nil
}

func (c kvGC) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := snap.Region()
	opts := engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}
	if len(c.req.From) > 0 {
		opts.Lower = c.req.From
	}
	if c.req.Collected > 0 {
		opts.NewerThan = c.req.Collected - 1
	}
	s, err := mvcc.NewScanner(snap, opts, false, false)
	if err != nil {
		return request.Result{}, err
	}
	resp := &GCPage{}
	versions := &s.Reader
	if opts.NewerThan > 0 { // the scanner only chooses keys: it omits old records, and may show deleted ones
		versions = mvcc.NewReader(snap)
	}
	found, err := c.find(ctx, s, versions, resp)
	if closeErr := cmp.Or(s.Close(), versions.Close()); closeErr != nil {
		return request.Result{}, request.Internal(closeErr, "reading versions")
	}
	if err != nil || len(found) == 0 {
		return request.Result{Response: resp}, err
	}
	return request.Result{Response: resp, Next: gcKeys{c, found, resp}}, nil
}

// find returns the users' keys with garbage on the page, and sets where the next page begins.
func (c kvGC) find(ctx context.Context, s *mvcc.Scanner, versions *mvcc.Reader, resp *GCPage) ([][]byte, error) {
	var found [][]byte
	for size := 0; ; resp.Visited++ {
		key, _, err := s.Next()
		if err != nil || key == nil {
			return found, err
		}
		if resp.Visited == collectVisits || size >= c.Limits.MaxEntrySize/resolvePart {
			resp.Next = append(resp.Next, key...)
			return found, nil
		}
		if resp.Visited%request.DeadlineStride == request.DeadlineStride-1 {
			if err := request.Checkpoint(ctx); err != nil {
				return nil, err
			}
		}
		changed, err := c.hasChanged(s, key)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		garbage := mvcc.NewTxn(versions, 0)
		more, err := garbage.GC(key, c.req.SafePoint, c.records(key))
		if err != nil {
			return nil, err
		}
		if len(garbage.Writes) > 0 {
			user, err := keys.DecodeKey(key)
			if err != nil {
				return nil, err
			}
			found, size = append(found, user), size+len(garbage.Writes)*len(key)
		}
		if more {
			resp.Next = append(resp.Next, key...)
			return found, nil
		}
	}
}

// hasChanged reports whether a key may have become garbage since the earlier pass.
func (c kvGC) hasChanged(s *mvcc.Scanner, key []byte) (bool, error) {
	if c.req.Collected == 0 {
		return true, nil
	}
	newest, err := s.Newest(key, c.req.SafePoint)
	return newest != nil && newest.CommitTS >= c.req.Collected, err
}

// records returns how many records of one key one write may delete, so that it fits into a raft entry.
func (c kvGC) records(key []byte) int {
	return max(1, min(collectRecords, c.Limits.MaxEntrySize/resolvePart/(len(key)+1)))
}

func (kvGC) Fail(f request.Failure) request.Response {
	return &GCPage{GCResponse: kvrpcpb.GCResponse{RegionError: f.Region, Error: f.KeyError()}}
}

// gcKeys deletes the garbage of some keys under their latches.
type gcKeys struct {
	kvGC
	keys [][]byte
	page *GCPage
}

func (c gcKeys) Needs() (request.Needs, error) {
	return request.Needs{Latches: c.keys, Snapshot: true}, nil
}

func (c gcKeys) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	writes, refused, err := c.write(snap, 0, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.keys, func(_ int, key []byte) error {
			_, err := t.GC(key, c.req.SafePoint, c.records(key))
			return err
		})
	})
	resp := &GCPage{Visited: c.page.Visited, Deleted: len(writes), Next: c.page.Next}
	resp.Error = refused
	return request.Result{Writes: writes, Response: resp}, err
}
