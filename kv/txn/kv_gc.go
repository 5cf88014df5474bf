package txn

import (
	"bytes"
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
	// From is the encoded key at which the page begins; empty means the region's start. If the previous page has
	// ended within that key's versions, the timestamp of the next one follows.
	From []byte
	// DryRun only reports whether the page has garbage. As a stale read, it wakes no hibernating region.
	DryRun bool
}

// start returns the parts of From. Without a timestamp, version is keys.MaxTimestamp.
func (r *GCPageRequest) start() (key []byte, version uint64) {
	if key = keys.SplitKey(r.From); len(key) < len(r.From) {
		_, version, _ = keys.SplitVersion(r.From) // SplitKey has found the timestamp
		return key, version
	}
	return key, keys.MaxTimestamp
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
	// HasGarbage is the result of a dry run.
	HasGarbage bool
}

// The limits of a page.
const (
	collectVisits  = 512
	collectRecords = 2048
)

// kvGC searches for keys with garbage. Another command deletes it, because that needs latches on the
// keys: for instance, a late rollback may rewrite a record that this command has just read, to mark it.
type kvGC struct {
	writing
	req *GCPageRequest
}

func (c kvGC) Needs() (request.Needs, error) {
	if c.req.DryRun {
		return request.Needs{Snapshot: true, Committed: true, Version: c.req.SafePoint, Upkeep: true}, nil
	}
	return request.Needs{Snapshot: true, OnFullDisk: true, Upkeep: true}, nil
}

func (c kvGC) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r := snap.Region()
	opts := engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}
	if from, _ := c.req.start(); bytes.Compare(from, r.StartKey) > 0 {
		opts.Lower = from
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
	resp.HasGarbage = len(found) > 0
	if err != nil || !resp.HasGarbage || c.req.DryRun {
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
		rest, err := c.collect(garbage, key)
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
		if rest > 0 {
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

// collect deletes as much of a key's garbage as fits into a raft entry. It returns the timestamp of the
// newest garbage that remains, or 0.
func (c kvGC) collect(t *mvcc.Txn, key []byte) (rest uint64, err error) {
	first, from := c.req.start()
	if !bytes.Equal(key, first) {
		from = keys.MaxTimestamp
	}
	limit := max(1, min(collectRecords, c.Limits.MaxEntrySize/resolvePart/(len(key)+1)))
	return t.ContinueGC(key, c.req.SafePoint, from, limit)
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
	next := c.page.Next
	writes, refused, err := c.write(snap, 0, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.keys, func(_ int, key []byte) error {
			rest, err := c.collect(t, key)
			if rest > 0 && bytes.Equal(key, next) {
				next = keys.Version(key, rest)
			}
			return err
		})
	})
	resp := &GCPage{Visited: c.page.Visited, Deleted: len(writes), Next: next}
	resp.Error = refused
	return request.Result{Writes: writes, Response: resp}, err
}
