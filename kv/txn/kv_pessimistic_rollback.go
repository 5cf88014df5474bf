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

// kvPessimisticRollback deletes a transaction's pessimistic locks and leaves no record: the transaction
// continues. It ignores a key that has no such lock, and a lock that was taken again later, with a greater
// for_update_ts. Without keys it deletes all such locks in the region, in a chain of commands like
// kvResolveLock. It also ends the waits of the transaction's requests for the keys.
type kvPessimisticRollback struct {
	writing
	req *kvrpcpb.PessimisticRollbackRequest
	// next searches for more locks afterwards, if it is not nil.
	next *findPessimisticLocks
}

func (c kvPessimisticRollback) Needs() (request.Needs, error) {
	needs, err := c.needs(c.req.Keys, c.req.StartVersion)
	needs.Newest = request.Newest(needs.Newest, c.req.ForUpdateTs)
	needs.AllLocks, needs.Short = len(c.req.Keys) == 0, len(c.req.Keys) > 0
	return needs, err
}

func (c kvPessimisticRollback) Execute(ctx context.Context, snap storage.Snapshot, now time.Time) (
	request.Result, error,
) {
	if len(c.req.Keys) == 0 {
		return findPessimisticLocks{c, nil}.Execute(ctx, snap, now)
	}
	writes, _, err := c.write(snap, c.req.StartVersion, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.req.Keys, func(_ int, key []byte) error {
			l, err := t.Lock(key)
			if err == nil && l != nil && c.deletes(l) {
				t.Unlock(key)
			}
			return err
		})
	})
	result := request.Result{Writes: writes, Response: &kvrpcpb.PessimisticRollbackResponse{}}
	result.Cancels = &request.LockRequests{Txn: c.req.StartVersion, ForUpdateTS: c.req.ForUpdateTs}
	if c.next != nil {
		result.Next = *c.next
	}
	return result, err
}

func (c kvPessimisticRollback) deletes(l *keys.Lock) bool {
	return l.StartTS == c.req.StartVersion && l.Kind == keys.KindPessimistic && l.ForUpdateTS <= c.req.ForUpdateTs
}

func (kvPessimisticRollback) Fail(f request.Failure) request.Response {
	resp := &kvrpcpb.PessimisticRollbackResponse{RegionError: f.Region}
	if refused := f.KeyError(); refused != nil {
		resp.Errors = []*kvrpcpb.KeyError{refused}
	}
	return resp
}

// findPessimisticLocks searches for locks that the request deletes, starting at an encoded key.
type findPessimisticLocks struct {
	kvPessimisticRollback
	from []byte
}

func (findPessimisticLocks) Needs() (request.Needs, error) {
	return request.Needs{Snapshot: true, AllLocks: true}, nil
}

func (c findPessimisticLocks) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r, size := snap.Region(), 0
	found := &kvrpcpb.PessimisticRollbackRequest{StartVersion: c.req.StartVersion, ForUpdateTs: c.req.ForUpdateTs}
	opts := engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}
	if len(c.from) > 0 {
		opts.Lower = c.from
	}
	err := eachLock(ctx, snap, opts, func(key []byte, l *keys.Lock) (bool, error) {
		if c.deletes(l) {
			found.Keys, size = append(found.Keys, key), size+len(key)
		}
		return len(found.Keys) < resolveKeys && size < c.Limits.MaxEntrySize/resolvePart, nil
	})
	result := request.Result{Response: &kvrpcpb.PessimisticRollbackResponse{}}
	if n := len(found.Keys); err == nil && n > 0 {
		c.from = append(keys.EncodeBytes(nil, found.Keys[n-1]), 0)
		result.Next = kvPessimisticRollback{c.writing, found, &c}
	}
	return result, err
}
