package keyclient

import (
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// A small transaction that needs no validation locks all its regions at once, and is committed as soon as all
// keys are locked. It waits for one replicated write instead of two:
//
//	lock all keys → return to the caller → commit all keys
//
// The locks are those of TiKV's asynchronous commit. The primary lock lists the other keys, each lock has a
// bound, and the greatest bound is the commit timestamp. So every client that finds them all can commit them
// (resolve.go), and stores do it for the clients that cannot (T35).
//
// T36: each prewrite may be the request that decides. After a lost one, the client must not roll the
// transaction back, because another client may already have found all locks.

// The primary lock of a parallel commit lists at most so many keys and bytes, as with TiKV's client for Go.
const maxParallelKeys, maxParallelKeyBytes = 256, 4 << 10

// mayCommitInParallel reports whether the prewrites alone can decide a transaction. The caller calls it only
// if the transaction is small, and has no reads to validate outside the primary key's region.
//
// A prewrite fails at every newer record, whereas an atomic command can add to such a key or overwrite it. A
// parallel commit also keeps the keys of the primary region locked for one more replicated write. So
// additions never commit in parallel, and neither does a transaction that has had a conflict.
func (x *committer) mayCommitInParallel() bool {
	if x.Repeated || len(x.Keys)+len(x.Ranges) > 0 || len(x.Writes) > maxParallelKeys {
		return false
	}
	size := 0
	for i := range x.Writes {
		if size += len(x.Writes[i].Key); x.Writes[i].Op.Computes() {
			return false
		}
	}
	return size <= maxParallelKeyBytes
}

// commitInParallel locks all keys, and returns the outcome.
func (x *committer) commitInParallel(all []span, mutations []*kvrpcpb.Mutation) (uint64, error) {
	x.parallel = true
	switch err := x.prewrite(slices.Clone(all), mutations, deciding); {
	case err != nil && x.mayStillLock:
		return x.settleRefusal(err)
	case err != nil:
		return 0, err
	case x.unbounded:
		// A store has written an ordinary lock instead. Then only a commit record of the primary key would
		// commit the transaction, so it may be rolled back.
		return 0, rolledBack("a store cannot commit it in parallel")
	}
	return x.bound, nil
}

// resolveOrYield removes the locks of transactions that have ended, and returns a conflict if one still runs.
// If the request has met a single new lock, the store has already waited for it. A parallel commit waits no
// longer, because its own locks stop their readers meanwhile. An attempt that is Repeated waits without
// locking the primary region.
func (x *committer) resolveOrYield(locks []*kvrpcpb.LockInfo) error {
	_, running, err := x.resolve(x.ctx, locks, 0)
	if err != nil || running == nil {
		return err
	}
	return x.conflict(running.Key)
}

// secondaries returns the keys that the primary lock lists.
func (x *committer) secondaries() [][]byte {
	keys := make([][]byte, len(x.Writes)-1)
	for i := range keys {
		keys[i] = x.Writes[i+1].Key
	}
	return keys
}

// isUnclear reports whether a store has refused a request without saying that it has written nothing.
func isUnclear(call *Call, e *kvrpcpb.KeyError) bool {
	return e.Abort != "" && errcode.Of(call.keyFailure(e)) == errcode.Unavailable
}

// settleLocks is cleanUp for a parallel commit.
func (x *committer) settleLocks(ctx context.Context) (commitTS uint64, err error) {
	commitTS, ordinary, err := x.checkLocks(ctx, x.Start, append(x.secondaries(), x.primary()), 0)
	if ordinary {
		return 0, err
	}
	return commitTS, err
}
