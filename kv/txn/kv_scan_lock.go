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

// kvScanLock returns up to limit locks of [start_key, end_key) whose transactions began at or before
// max_version. 0 means no limit. Like a scan of pairs, it never returns a short page.
//
// After such a scan, a client that runs gc assumes that all these transactions have ended. So the scan counts
// as a reader of max_version: no store chooses a commit timestamp at or below it from then on.
type kvScanLock struct {
	reading
	req *kvrpcpb.ScanLockRequest
}

func (c kvScanLock) Needs() (request.Needs, error) {
	needs, err := needsAt(c.req.MaxVersion, nil, request.OneRange(c.req.StartKey, c.req.EndKey, false))
	needs.AnyMode, needs.AllLocks = true, true
	return needs, err
}

func (c kvScanLock) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	resp, size := &kvrpcpb.ScanLockResponse{}, 0
	opts, empty, err := request.ScanRange(snap.Region(), encodeBound(c.req.StartKey), encodeBound(c.req.EndKey), false)
	if err != nil || empty {
		return request.Result{Response: resp}, err
	}
	err = eachLock(ctx, snap, opts, func(key []byte, l *keys.Lock) (bool, error) {
		if l.StartTS > c.req.MaxVersion {
			return true, nil
		}
		info := lockInfo(key, l)
		resp.Locks, size = append(resp.Locks, info), size+info.Size()
		return c.req.Limit == 0 || len(resp.Locks) < int(c.req.Limit), c.Limits.CheckResponse(size)
	})
	return request.Result{Response: resp}, err
}

func (kvScanLock) Fail(f request.Failure) request.Response {
	return &kvrpcpb.ScanLockResponse{RegionError: f.Region, Error: f.KeyError()}
}

// eachLock calls visit for the locks in a range of encoded keys, stored or in memory, in the order of their
// keys, until visit returns false or an error. The users' keys and the locks are copies.
func eachLock(
	ctx context.Context, snap storage.Snapshot, opts engine.IterOptions,
	visit func(key []byte, l *keys.Lock) (more bool, err error),
) error {
	r, inMemory, more := mvcc.NewReader(snap), request.KeysLockedInMemory(snap, opts), true
	visitEncoded := func(encoded []byte, l *keys.Lock) error {
		key, err := keys.DecodeKey(encoded)
		if err == nil {
			more, err = visit(key, l)
		}
		return err
	}
	// visitMemory visits the locks in memory below a stored one; nil means all.
	visitMemory := func(stored []byte) error {
		for more && len(inMemory) > 0 && (stored == nil || bytes.Compare(inMemory[0], stored) <= 0) {
			key := inMemory[0]
			inMemory = inMemory[1:]
			l, err := r.Lock(key)
			if err == nil && l != nil && !bytes.Equal(key, stored) {
				err = visitEncoded(key, l)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	err := request.Each(ctx, snap, engine.Lock, opts, false, func(encoded, value []byte) (bool, error) {
		l, err := keys.DecodeLock(bytes.Clone(value))
		if err == nil {
			err = visitMemory(encoded)
		}
		if err == nil && more {
			err = visitEncoded(encoded, &l)
		}
		return more, err
	})
	if err == nil {
		err = visitMemory(nil)
	}
	return cmp.Or(r.Close(), err)
}
