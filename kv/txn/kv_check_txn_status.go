package txn

import (
	"bytes"
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// kvCheckTxnStatus returns the outcome of a transaction to a client that has met one of its locks. The
// transaction's primary key decides. If the lock on that key has expired, the transaction is rolled back. If
// not, the transaction can no longer commit at or below the version that the client reads.
type kvCheckTxnStatus struct {
	writing
	req *kvrpcpb.CheckTxnStatusRequest
}

func (c kvCheckTxnStatus) Needs() (request.Needs, error) {
	needs, err := c.needs([][]byte{c.req.PrimaryKey}, c.req.LockTs)
	needs.Newest = request.Newest(c.req.LockTs, c.req.CallerStartTs, c.req.CurrentTs)
	needs.Version, needs.ForReaders, needs.Short = needs.Newest, true, true
	return needs, err
}

func (c kvCheckTxnStatus) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	resp := &kvrpcpb.CheckTxnStatusResponse{}
	writes, refused, err := c.write(snap, c.req.LockTs, func(t *mvcc.Txn) error {
		key, err := encodeKey(snap.Region(), c.req.PrimaryKey)
		if err != nil {
			return err
		}
		l, end, err := ownState(t, key)
		if err != nil {
			return err
		}
		if l == nil {
			return c.unlocked(t, key, end, resp)
		}
		return c.locked(t, key, l, end, resp)
	})
	if refused != nil {
		resp = &kvrpcpb.CheckTxnStatusResponse{Error: refused}
	}
	return request.Result{Writes: writes, Response: resp}, err
}

func (kvCheckTxnStatus) Fail(f request.Failure) request.Response {
	return &kvrpcpb.CheckTxnStatusResponse{RegionError: f.Region, Error: f.KeyError()}
}

// locked answers for a transaction that has a lock on the key.
func (c kvCheckTxnStatus) locked(
	t *mvcc.Txn, key []byte, l *keys.Lock, end mvcc.Outcome, resp *kvrpcpb.CheckTxnStatusResponse,
) error {
	pessimistic := l.Kind == keys.KindPessimistic
	switch {
	case c.req.VerifyIsPrimary && !bytes.Equal(l.Primary, c.req.PrimaryKey):
		if !pessimistic || c.req.ResolvingPessimisticLock {
			return keyError{&kvrpcpb.KeyError{PrimaryMismatch: &kvrpcpb.PrimaryMismatch{
				LockInfo: lockInfo(c.req.PrimaryKey, l),
			}}}
		}
		// The transaction chose another primary key after it took this lock, and does not need the lock.
		t.Unlock(key)
		return c.unlocked(t, key, end, resp)
	case end.CommitTS > 0 || end.RolledBack: // a repeated request took the lock after the end
		t.Unlock(key)
		return c.unlocked(t, key, end, resp)
	case l.AsyncCommit && !c.req.ForceSyncCommit: // all its keys decide together
		c.alive(l, resp)
		return nil
	case !expired(l, c.req.CurrentTs):
		c.push(t, key, l, resp)
		return nil
	case pessimistic && c.req.ResolvingPessimisticLock:
		resp.Action = kvrpcpb.Action_TTLExpirePessimisticRollback
		t.Unlock(key)
		return nil
	}
	resp.Action = kvrpcpb.Action_TTLExpireRollback
	return t.Rollback(key, l, end, true)
}

// alive answers with the lock. The TTL is never 0, which clients would take for a rollback.
func (c kvCheckTxnStatus) alive(l *keys.Lock, resp *kvrpcpb.CheckTxnStatusResponse) {
	resp.LockTtl, resp.LockInfo = max(request.LockTTL(l), 1), lockInfo(c.req.PrimaryKey, l)
}

// push prevents a running transaction from committing at or below the version that the caller reads. A reader
// of the newest data ignores the lock, and needs no push.
func (c kvCheckTxnStatus) push(t *mvcc.Txn, key []byte, l *keys.Lock, resp *kvrpcpb.CheckTxnStatusResponse) {
	caller := c.req.CallerStartTs
	if l.MinCommitTS > 0 && l.MinCommitTS <= caller && caller < keys.MaxTimestamp {
		l.MinCommitTS = caller + 1
		if c.req.CurrentTs != keys.MaxTimestamp {
			l.MinCommitTS = max(l.MinCommitTS, c.req.CurrentTs)
		}
		t.RewriteLock(key, l)
	}
	if caller == keys.MaxTimestamp || caller > 0 && l.MinCommitTS > caller {
		resp.Action = kvrpcpb.Action_MinCommitTSPushed
	}
	c.alive(l, resp)
}

// unlocked answers for a transaction that has no lock on the key.
func (c kvCheckTxnStatus) unlocked(
	t *mvcc.Txn, key []byte, end mvcc.Outcome, resp *kvrpcpb.CheckTxnStatusResponse,
) error {
	switch {
	case end.CommitTS > 0 || end.RolledBack:
		resp.CommitVersion = end.CommitTS
		return nil
	case !c.req.RollbackIfNotExist: // its prewrite may still arrive
		return txnNotFound(t.StartTS, c.req.PrimaryKey)
	case c.req.ResolvingPessimisticLock:
		resp.Action = kvrpcpb.Action_LockNotExistDoNothing
		return nil
	}
	resp.Action = kvrpcpb.Action_LockNotExistRollback
	return t.Rollback(key, nil, end, true)
}

func txnNotFound(startTS uint64, primary []byte) error {
	return keyError{&kvrpcpb.KeyError{TxnNotFound: &kvrpcpb.TxnNotFound{StartTs: startTS, PrimaryKey: primary}}}
}

// expired reports whether a lock's TTL had ended at the timestamp now. At keys.MaxTimestamp every lock has
// expired.
func expired(l *keys.Lock, now uint64) bool {
	return now == keys.MaxTimestamp || request.LockExpires(l) < keys.Physical(now)
}
