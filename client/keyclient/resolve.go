package keyclient

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/userdata"
)

// A lock does not show whether its transaction has committed: the transaction's primary key decides. A client
// that meets a lock asks there. If the transaction's TTL has ended, this request rolls it back. Then the
// client applies the outcome to the lock. TiKV's clients write the same keys, so the lock may also be a
// pessimistic one. In an asynchronous commit (parallel.go), all keys decide together.

// manyLocks is the size of a transaction from which on all its locks in a region are resolved at once.
const manyLocks = 16

// status is the state of another transaction.
type status struct {
	// running is set if it may still commit. pushed is set if it then commits above the caller's version.
	running, pushed bool
	// commitTS is 0 unless it has committed.
	commitTS uint64
}

// resolve removes those locks whose transactions have ended. A reader passes its version, and a writer 0.
// passed are running transactions that cannot commit at or below the version. running is the lock of one of
// the other running transactions, or nil.
func (c *Client) resolve(ctx context.Context, locks []*kvrpcpb.LockInfo, version uint64,
) (passed []uint64, running *kvrpcpb.LockInfo, err error) {
	now, err := c.Timestamp(ctx)
	if err != nil {
		return nil, nil, err
	}
	for locks = slices.Clone(locks); len(locks) > 0; {
		var same []*kvrpcpb.LockInfo
		same, locks = takeAlike(locks)
		st, err := c.statusOf(ctx, same[0], version, now)
		switch {
		case err != nil:
		case st.pushed:
			passed = append(passed, same[0].LockVersion)
		case st.running:
			running = same[0]
		default:
			err = c.unlock(ctx, same, st.commitTS)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return passed, running, nil
}

// takeAlike divides locks into those that have the same transaction, primary key and kind (pessimistic or
// not) as the first lock, and the others. One status request decides for all of the former.
func takeAlike(locks []*kvrpcpb.LockInfo) (same, others []*kvrpcpb.LockInfo) {
	first := locks[0]
	for _, l := range locks {
		if l.LockVersion == first.LockVersion && isPessimistic(l) == isPessimistic(first) &&
			bytes.Equal(l.PrimaryLock, first.PrimaryLock) {
			same = append(same, l)
		} else {
			others = append(others, l)
		}
	}
	return same, others
}

func isPessimistic(l *kvrpcpb.LockInfo) bool { return l.LockType == kvrpcpb.Op_PessimisticLock }

// expired reports whether the TTL of a transaction had ended at a timestamp.
func expired(start, ttl, now uint64) bool {
	return uint64(timestamp.Physical(start))+ttl < uint64(timestamp.Physical(now))
}

// statusOf returns the status of a lock's transaction at the timestamp now.
func (c *Client) statusOf(ctx context.Context, l *kvrpcpb.LockInfo, version, now uint64) (status, error) {
	for twoPhases := false; ; twoPhases = true {
		o := c.begin(ctx)
		call, err := o.sendTo(l.PrimaryLock, func(to *kvrpcpb.Context) Request {
			return &kvrpcpb.CheckTxnStatusRequest{
				Context: to, PrimaryKey: l.PrimaryLock, LockTs: l.LockVersion, CallerStartTs: version, CurrentTs: now,
				RollbackIfNotExist: expired(l.LockVersion, l.LockTtl, now), ResolvingPessimisticLock: isPessimistic(l),
				VerifyIsPrimary: true, ForceSyncCommit: twoPhases,
			}
		})
		if err != nil {
			return status{}, err
		}
		switch resp := call.Response.(*kvrpcpb.CheckTxnStatusResponse); {
		case resp.Error.GetTxnNotFound() != nil: // the request that locks the primary key may still arrive
			return status{running: true}, nil
		case resp.Error.GetPrimaryMismatch() != nil && isPessimistic(l): // the transaction does not need the lock
			return status{}, nil
		case resp.Error != nil || resp.LockTtl == 0:
			return status{commitTS: resp.CommitVersion}, call.keyFailure(resp.Error)
		case twoPhases || !resp.LockInfo.GetUseAsyncCommit() || !expired(l.LockVersion, resp.LockTtl, now):
			return status{running: true, pushed: resp.Action == kvrpcpb.Action_MinCommitTSPushed}, nil
		default:
			if commitTS, decided, err := c.recoverAsync(ctx, resp.LockInfo); decided || err != nil {
				return status{commitTS: commitTS}, err
			}
		}
	}
}

// recoverAsync ends an asynchronous commit whose client is silent. The transaction is committed if all its
// keys are locked. If one lock is for a commit in two phases, they decide nothing, and the primary key does.
func (c *Client) recoverAsync(ctx context.Context, primary *kvrpcpb.LockInfo,
) (commitTS uint64, decided bool, err error) {
	commitTS, ordinary, err := c.checkLocks(ctx, primary.LockVersion, primary.Secondaries, primary.MinCommitTs)
	if err != nil || ordinary {
		return 0, false, err
	}
	all := append(slices.Clip(primary.Secondaries), primary.PrimaryLock)
	return commitTS, true, c.endOn(ctx, all, primary.LockVersion, commitTS, false)
}

// errDecided ends checkLocks, which must not wait for a region whose answer it no longer needs.
var errDecided = errors.NewNoStackError("a key without a lock has the outcome")

// checkLocks examines keys of an asynchronous commit, and returns its outcome. The caller knows that all its
// other keys are locked, and least is the greatest min_commit_ts of those. A key without a lock decides the
// outcome: either the key is committed, or its store rolls it back, so that no late prewrite can lock it. If
// all keys are locked, and one lock is an ordinary one, commitTS means nothing.
func (c *Client) checkLocks(ctx context.Context, start uint64, keys [][]byte, least uint64,
) (commitTS uint64, ordinary bool, err error) {
	o := c.begin(ctx)
	commitTS = least
	err = o.sendAll(keySpans(keys), func(in []span, to *kvrpcpb.Context) Request {
		return &kvrpcpb.CheckSecondaryLocksRequest{Context: to, StartVersion: start, Keys: keysOf(in)}
	}, func(_ []span, call *Call) ([]span, error) {
		resp := call.Response.(*kvrpcpb.CheckSecondaryLocksResponse)
		if resp.Error == nil && len(resp.Locks) == 0 {
			commitTS = resp.CommitTs
			return nil, errDecided
		}
		for _, l := range resp.Locks {
			ordinary = ordinary || !l.UseAsyncCommit
			commitTS = max(commitTS, l.MinCommitTs)
		}
		return nil, call.keyFailure(resp.Error)
	})
	if err == errDecided {
		return commitTS, false, nil
	}
	return commitTS, ordinary, err
}

// unlock applies the outcome of a transaction to some of its locks, which are alike.
func (c *Client) unlock(ctx context.Context, locks []*kvrpcpb.LockInfo, commitTS uint64) error {
	l, keys, forUpdate := locks[0], make([][]byte, len(locks)), uint64(0)
	for i, lock := range locks {
		keys[i], forUpdate = lock.Key, max(forUpdate, lock.LockForUpdateTs)
	}
	if !isPessimistic(l) {
		return c.endOn(ctx, keys, l.LockVersion, commitTS, l.TxnSize >= manyLocks)
	}
	if forUpdate == 0 {
		forUpdate = math.MaxUint64
	}
	o := c.begin(ctx)
	return o.sendAll(keySpans(keys), func(in []span, to *kvrpcpb.Context) Request {
		return &kvrpcpb.PessimisticRollbackRequest{
			Context: to, StartVersion: l.LockVersion, ForUpdateTs: forUpdate, Keys: keysOf(in),
		}
	}, func(_ []span, call *Call) ([]span, error) {
		if refusals := call.Response.(*kvrpcpb.PessimisticRollbackResponse).Errors; len(refusals) > 0 {
			return nil, call.keyFailure(refusals[0])
		}
		return nil, nil
	})
}

// endOn commits a transaction on some keys, or rolls it back if commitTS is 0. With whole, it does so on all
// keys of their regions.
func (c *Client) endOn(ctx context.Context, keys [][]byte, start, commitTS uint64, whole bool) error {
	o := c.begin(ctx)
	return o.sendAll(keySpans(keys), func(in []span, to *kvrpcpb.Context) Request {
		req := &kvrpcpb.ResolveLockRequest{Context: to, StartVersion: start, CommitVersion: commitTS}
		if !whole {
			req.Keys = keysOf(in)
		}
		return req
	}, func(in []span, call *Call) ([]span, error) {
		err := call.keyFailure(call.Response.(*kvrpcpb.ResolveLockResponse).Error)
		switch code := errcode.Of(err); {
		case code == errcode.Denied && whole: // the grants may cover only a part of the region
			return nil, c.endOn(ctx, keysOf(in), start, commitTS, false)
		case code == errcode.Unavailable:
			// Another client has resolved the lock, and gc has deleted that record. The caller's next request shows
			// whether a lock remains.
			return nil, nil
		}
		return nil, err
	})
}

// lockedBy returns the reason for an operation that waits for a running transaction.
func (c *Client) lockedBy(l *kvrpcpb.LockInfo) *errcode.Error {
	key := c.user(l.Key)
	return &errcode.Error{
		Code: errcode.Conflict, Key: key,
		Text: fmt.Sprintf("%.100q is locked by the running transaction %d", userdata.Key(key), l.LockVersion),
	}
}
