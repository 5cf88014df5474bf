package sim

import (
	"bytes"
	"math"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
)

// A client that meets a lock asks for the outcome of the transaction on the lock's primary key. If the
// transaction is running, the client waits; if its TTL has ended, this request rolls it back. Then the client
// applies the outcome to the lock.

const (
	// liteSize is the number of changes from which on all locks of a transaction in a region are resolved at
	// once.
	liteSize = 16
	// resolveBy limits the time for resolving locks when no transaction waits for them.
	resolveBy = 20 * time.Second
)

// status is the outcome of a transaction. While it runs, ttl is the TTL of its lock in milliseconds, counted
// from its start.
type status struct {
	ttl, commit uint64
	// pushed is set if the transaction will be committed after the caller's snapshot.
	pushed bool
	// undecided is set if only a pessimistic lock has expired, which does not end the transaction.
	undecided bool
	// primary is the lock on the primary key, if there is one.
	primary *kvrpcpb.LockInfo
}

// expired reports whether a transaction's TTL had ended at a timestamp.
func expired(start, ttl, now uint64) bool {
	return now == math.MaxUint64 || keys.Physical(start)+ttl < keys.Physical(now)
}

// meet handles the locks that a snapshot has met, and waits if one of their transactions may still change
// what the snapshot sees. It returns false if the deadline has passed.
func (s *snapshot) meet(locks []*kvrpcpb.LockInfo, tries int) bool {
	waits := false
	for _, l := range locks {
		st, ok := s.statusOf(l, s.at)
		switch {
		case !ok:
			return false
		case st.ttl > 0 && !st.pushed:
			waits = true
			continue
		case st.commit > 0 && st.commit <= s.at:
			s.ended = append(s.ended, l.LockVersion)
		default:
			s.passed = append(s.passed, l.LockVersion)
		}
		if st.ttl == 0 { // no other transaction waits for the lock itself
			s.cl.spawn(resolveBy, func(t *thread) { t.resolve(l, st) })
		}
	}
	return !waits || s.sleep(backoff(tries))
}

// clear removes the locks that block a write, if their transactions have ended. caller is the writer's start
// timestamp, or 0 if it wants a pessimistic lock. clear returns false if the deadline has passed.
func (t *thread) clear(errs []*kvrpcpb.KeyError, caller uint64, tries int) bool {
	waits := false
	for _, e := range errs {
		st, ok := t.statusOf(e.Locked, caller)
		if !ok {
			return false
		}
		if st.ttl > 0 {
			waits = true
		} else if !t.resolve(e.Locked, st) {
			return false
		}
	}
	return !waits || t.sleep(backoff(tries))
}

// statusOf returns the status of a lock's transaction, or false if the deadline has passed.
func (t *thread) statusOf(l *kvrpcpb.LockInfo, caller uint64) (status, bool) {
	t.cl.checkLock(l)
	now := uint64(math.MaxUint64) // a lock without a lifetime is resolved at once
	if l.LockTtl > 0 {
		if now = t.now(); now == 0 {
			return status{}, false
		}
	}
	pessimistic := l.LockType == kvrpcpb.Op_PessimisticLock
	for tries, plain := 0, false; ; tries++ {
		over := expired(l.LockVersion, l.LockTtl, now)
		st, found, ok := t.check(l, caller, now, tries > 0 && over, plain)
		switch {
		case ok && !plain && st.primary.GetUseAsyncCommit() && expired(l.LockVersion, st.ttl, now):
			if t.cl.singleCalls {
				t.cl.c.violate("client %d gets the expired lock %v, which it cannot resolve (T35)", t.cl.id, st.primary)
			}
			if st, plain, ok = t.recover(st.primary); !plain {
				return st, ok
			}
		case !ok || found:
			return st, ok
		case over:
		case pessimistic: // the transaction may still be locking other keys
			return status{ttl: l.LockTtl}, true
		case !t.sleep(backoff(tries)): // the lock request for the primary key may still arrive
			return status{}, false
		default:
			if now = t.timestamp(); now == 0 {
				return status{}, false
			}
		}
	}
}

// check requests the status of a lock's transaction from its primary key. found is false if the key has no
// lock or record of the transaction; with force, the key then rejects the transaction from now on. plain is
// set if the transaction cannot be committed asynchronously, although the primary key's lock is for an
// asynchronous commit.
func (t *thread) check(l *kvrpcpb.LockInfo, caller, now uint64, force, plain bool) (st status, found, ok bool) {
	pessimistic := l.LockType == kvrpcpb.Op_PessimisticLock
	answer, _, _ := t.send(keyRequest{name: "status check", keys: []string{string(l.PrimaryLock)}, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, _ [][]byte,
	) proto.Message {
		return &kvrpcpb.CheckTxnStatusRequest{
			Context: ctx, PrimaryKey: l.PrimaryLock, LockTs: l.LockVersion, CallerStartTs: caller, CurrentTs: now,
			RollbackIfNotExist: force, ResolvingPessimisticLock: pessimistic, VerifyIsPrimary: true,
			ForceSyncCommit: plain,
		}
	}})
	resp, ok := answer.(*kvrpcpb.CheckTxnStatusResponse)
	switch {
	case !ok:
		return st, false, false
	case resp.Error.GetTxnNotFound() != nil:
		return st, false, true
	case resp.Error.GetPrimaryMismatch() != nil && pessimistic:
		return status{undecided: true}, true, true
	case resp.Error != nil:
		t.unexpected("status check", resp.Error)
		return st, false, false
	case resp.LockTtl > 0:
		return status{
			ttl: resp.LockTtl, pushed: resp.Action == kvrpcpb.Action_MinCommitTSPushed, primary: resp.LockInfo,
		}, true, true
	case resp.Action == kvrpcpb.Action_TTLExpirePessimisticRollback || resp.Action == kvrpcpb.Action_LockNotExistDoNothing:
		return status{undecided: true}, true, true
	}
	t.cl.c.txns.learned(l, resp.CommitVersion)
	return status{commit: resp.CommitVersion}, true, true
}

// recover determines the outcome of an asynchronous commit whose client is silent. The transaction is
// committed if all its keys are locked. plain is set if one of the locks is not for an asynchronous commit.
func (t *thread) recover(primary *kvrpcpb.LockInfo) (st status, plain, ok bool) {
	var keys []string
	for _, key := range primary.Secondaries {
		keys = append(keys, string(key))
	}
	st.commit = primary.MinCommitTs
	for rest := keys; len(rest) > 0; {
		answer, in, others := t.send(keyRequest{name: "look at secondary keys", keys: rest, build: func(
			ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
		) proto.Message {
			return &kvrpcpb.CheckSecondaryLocksRequest{Context: ctx, StartVersion: primary.LockVersion, Keys: in}
		}})
		resp, ok := answer.(*kvrpcpb.CheckSecondaryLocksResponse)
		if !ok {
			return st, false, false
		}
		if len(resp.Locks) < len(in) { // this key has decided
			if resp.CommitTs > 0 && resp.CommitTs < st.commit {
				t.unexpected("look at secondary keys", resp)
			}
			st.commit = resp.CommitTs
			break
		}
		for _, l := range resp.Locks {
			if !l.UseAsyncCommit {
				return st, true, true
			}
			st.commit = max(st.commit, l.MinCommitTs)
		}
		rest = others
	}
	t.cl.c.txns.learned(primary, st.commit)
	return st, false, t.resolveKeys(append(keys, string(primary.PrimaryLock)), primary.LockVersion, st.commit)
}

// resolveKeys commits a transaction on some keys, or rolls it back if commit is 0. It returns false if the
// deadline has passed.
func (t *thread) resolveKeys(keys []string, start, commit uint64) bool {
	for len(keys) > 0 {
		answer, _, rest := t.send(keyRequest{name: "resolution", keys: keys, build: func(
			ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
		) proto.Message {
			return &kvrpcpb.ResolveLockRequest{Context: ctx, StartVersion: start, CommitVersion: commit, Keys: in}
		}})
		if !t.resolved(answer, start) {
			return false
		}
		keys = rest
	}
	return true
}

// resolved checks the answer to a resolution.
func (t *thread) resolved(answer proto.Message, start uint64) bool {
	resp, ok := answer.(*kvrpcpb.ResolveLockResponse)
	if ok && resp.Error != nil && start >= t.cl.c.txns.history.SafePoint() {
		t.unexpected("resolution", resp.Error)
	}
	return ok
}

// resolve applies the outcome of a transaction to one of its locks. It returns false if the deadline has
// passed.
func (t *thread) resolve(l *kvrpcpb.LockInfo, st status) bool {
	lite, key := l.TxnSize < liteSize, []string{string(l.Key)}
	if lite && bytes.Equal(l.Key, l.PrimaryLock) {
		return true // the status request has resolved it
	}
	if l.LockType == kvrpcpb.Op_PessimisticLock {
		return t.dropLocks(key, l.LockVersion, l.LockForUpdateTs)
	}
	if lite {
		return t.resolveKeys(key, l.LockVersion, st.commit)
	}
	answer, _, _ := t.send(keyRequest{name: "resolution", keys: key, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, _ [][]byte,
	) proto.Message {
		return &kvrpcpb.ResolveLockRequest{Context: ctx, StartVersion: l.LockVersion, CommitVersion: st.commit}
	}})
	return t.resolved(answer, l.LockVersion)
}

// dropLocks removes pessimistic locks.
func (t *thread) dropLocks(keys []string, start, forUpdate uint64) bool {
	if forUpdate == 0 {
		forUpdate = math.MaxUint64
	}
	for len(keys) > 0 {
		answer, _, rest := t.send(keyRequest{name: "pessimistic rollback", keys: keys, build: func(
			ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
		) proto.Message {
			return &kvrpcpb.PessimisticRollbackRequest{Context: ctx, StartVersion: start, ForUpdateTs: forUpdate, Keys: in}
		}})
		if answer == nil {
			return false
		}
		keys = rest
	}
	return true
}
