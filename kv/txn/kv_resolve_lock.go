package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// kvResolveLock ends transactions whose outcome the client knows: it commits them or rolls them back, on the
// given keys, or on all keys of the region that they have locked.
//
// A region may have any number of such keys, and a command must latch its keys before it reads their locks.
// So the request is a chain of commands: one finds some locks, the next one resolves them under their
// latches, and so on. Each may find that another request has already resolved a lock.
type kvResolveLock struct {
	writing
	req *kvrpcpb.ResolveLockRequest
}

func (c kvResolveLock) Needs() (request.Needs, error) {
	needs, err := c.needs(c.req.Keys, c.req.StartVersion)
	needs.Newest = request.Newest(needs.Newest, c.req.CommitVersion)
	needs.ForReaders = len(c.req.TxnInfos) == 0
	for startTS, commitTS := range c.outcomes() { // order-free: the error is the same for each
		if _, refused := c.needs(nil, commitTS); refused != nil {
			return needs, refused
		}
		needs.Newest = request.Newest(needs.Newest, startTS, commitTS)
	}
	if needs.Short = len(c.req.Keys) > 0; !needs.Short {
		needs.Version, needs.AllLocks = 0, true // findLocks only reads
	}
	return needs, err
}

// outcomes returns the commit timestamp of each transaction, or 0 for a rollback.
func (c kvResolveLock) outcomes() map[uint64]uint64 {
	of := make(map[uint64]uint64, len(c.req.TxnInfos)+1)
	for _, info := range c.req.TxnInfos {
		of[info.GetTxn()] = info.GetStatus()
	}
	if c.req.StartVersion > 0 {
		of[c.req.StartVersion] = c.req.CommitVersion
	}
	return of
}

func (c kvResolveLock) Execute(ctx context.Context, snap storage.Snapshot, now time.Time) (request.Result, error) {
	if len(c.req.Keys) == 0 {
		return findLocks{c, nil}.Execute(ctx, snap, now)
	}
	writes, refused, err := c.write(snap, c.req.StartVersion, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.req.Keys, func(i int, key []byte) error {
			return resolveKey(t, c.req.Keys[i], key, c.req.CommitVersion)
		})
	})
	return request.Result{Writes: writes, Response: &kvrpcpb.ResolveLockResponse{Error: refused}}, err
}

func (kvResolveLock) Fail(f request.Failure) request.Response {
	return &kvrpcpb.ResolveLockResponse{RegionError: f.Region, Error: f.KeyError()}
}

// resolveKey commits a transaction on one key, or, without a commitTS, rolls it back.
func resolveKey(t *mvcc.Txn, user, key []byte, commitTS uint64) error {
	if commitTS > 0 {
		_, err := commitKey(t, user, key, commitTS)
		return err
	}
	return rollBackKey(t, user, key)
}

// One write resolves at most resolveKeys locks, and at most a resolvePart-th of a raft entry, so that long
// keys fit.
const (
	resolveKeys = 256
	resolvePart = 8
	recordSize  = 64 // approximate size of a record without its key and value
)

// findLocks searches for locks to resolve. from is an encoded key or a version of one. It must have no other
// form, because a region may be split where a read begins (keys.SplitKey).
type findLocks struct {
	kvResolveLock
	from []byte
}

func (c findLocks) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	r, outcomes, next := snap.Region(), c.outcomes(), resolveLocks{kvResolveLock: c.kvResolveLock}
	opts, size := engine.IterOptions{Lower: r.StartKey, Upper: r.EndKey}, 0
	if len(c.from) > 0 {
		opts.Lower = c.from
	}
	done := request.Result{Response: &kvrpcpb.ResolveLockResponse{}}
	if len(outcomes) == 0 {
		return done, nil
	}
	err := eachLock(ctx, snap, opts, func(key []byte, l *keys.Lock) (bool, error) {
		if _, ours := outcomes[l.StartTS]; ours && c.means(r, key) {
			next.keys, size = append(next.keys, key), size+len(key)+len(l.Value)+recordSize
		}
		return len(next.keys) < resolveKeys && size < c.Limits.MaxEntrySize/resolvePart, nil
	})
	if err == nil && len(next.keys) > 0 {
		done.Next = next
	}
	return done, err
}

// means reports whether the request is about a key of its region. Transactions of two keyspaces may have the
// same start timestamp, and different outcomes. Usually a region has the keys of only one. But until the
// scheduler has divided the first region, it has those of DEFAULT and those of API version 1, and then each
// client means only its own. Elsewhere a client of version 1 means all keys, because it may run gc.
func (c findLocks) means(r *metapb.Region, key []byte) bool {
	if c.Keyspaces == nil || !c.Keyspaces() || keyspace.Txn.Contains(r.StartKey, r.EndKey) {
		return true
	}
	_, inKeyspace := keyspace.ModeOf(key)
	return inKeyspace == (c.req.Context.GetApiVersion() == keyspace.V2)
}

// resolveLocks resolves the locks on some keys, and then continues with findLocks.
type resolveLocks struct {
	kvResolveLock
	keys [][]byte
}

func (c resolveLocks) Needs() (request.Needs, error) {
	return request.Needs{Latches: c.keys, Snapshot: true}, nil
}

func (c resolveLocks) Execute(ctx context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	outcomes := c.outcomes()
	writes, refused, err := c.write(snap, 0, func(t *mvcc.Txn) error {
		return eachKey(ctx, snap, c.keys, func(i int, key []byte) error {
			l, err := t.Lock(key)
			if err != nil || l == nil {
				return err
			}
			commitTS, ours := outcomes[l.StartTS]
			if !ours {
				return nil
			}
			t.StartTS = l.StartTS
			return resolveKey(t, c.keys[i], key, commitTS)
		})
	})
	result := request.Result{Writes: writes, Response: &kvrpcpb.ResolveLockResponse{Error: refused}}
	if refused == nil && err == nil {
		last := keys.EncodeBytes(nil, c.keys[len(c.keys)-1])
		result.Next = findLocks{c.kvResolveLock, keys.Version(last, keys.MaxTimestamp)}
	}
	return result, err
}
