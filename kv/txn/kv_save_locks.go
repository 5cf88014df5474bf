package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// SaveLocksRequest writes a region's pessimistic locks that are only in memory through raft. A store sends it
// to itself before it transfers the region's leadership, merges the region, or stops. Its response is a
// ResolveLockResponse.
type SaveLocksRequest struct{ Context *kvrpcpb.Context }

// GetContext implements Request.
func (r *SaveLocksRequest) GetContext() *kvrpcpb.Context { return r.Context }

// kvSaveLocks finds the locks. A chain of saveLocks writes them under their latches.
type kvSaveLocks struct{ writing }

func (kvSaveLocks) Needs() (request.Needs, error) {
	return request.Needs{Snapshot: true, Point: true, AllLocks: true, SavesLocks: true, OnFullDisk: true}, nil
}

func (c kvSaveLocks) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	var users [][]byte
	r := snap.Region()
	for _, key := range request.KeysLockedInMemory(snap, engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}) {
		user, err := keys.DecodeKey(key)
		if err != nil {
			return request.Result{}, err
		}
		users = append(users, user)
	}
	return request.Result{Response: &kvrpcpb.ResolveLockResponse{}, Next: c.next(users)}, nil
}

// next returns the command that saves the locks of some keys, or nil if there are none.
func (c kvSaveLocks) next(users [][]byte) request.Command {
	if len(users) == 0 {
		return nil
	}
	// A lock has two keys: its own and the primary one.
	n := min(len(users), resolveKeys, max(1, c.Limits.MaxEntrySize/resolvePart/c.Limits.MaxKeySize))
	return saveLocks{c, users[:n], users[n:]}
}

func (kvSaveLocks) Fail(f request.Failure) request.Response {
	return &kvrpcpb.ResolveLockResponse{RegionError: f.Region, Error: f.KeyError()}
}

type saveLocks struct {
	kvSaveLocks
	keys, laterKeys [][]byte
}

func (c saveLocks) Needs() (request.Needs, error) {
	return request.Needs{Latches: c.keys, Snapshot: true}, nil
}

func (c saveLocks) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	writes, _, err := c.write(snap, 0, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.keys, func(_ int, key []byte) error {
			l, err := t.Lock(key)
			if err == nil && l != nil && l.Kind == keys.KindPessimistic {
				t.RewriteLock(key, l)
			}
			return err
		})
	})
	return request.Result{Writes: writes, Response: &kvrpcpb.ResolveLockResponse{}, Next: c.next(c.laterKeys)}, err
}
