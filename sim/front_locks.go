package sim

import (
	"fmt"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/request/lockwait"
	"github.com/shoal-kv/shoal/kv/txn"
)

// obey carries out a scheduler's order. As in kv/node, a transfer or a merge waits until the pessimistic
// locks that are only in memory are written.
func (f *front) obey(order *pdpb.RegionHeartbeatResponse) {
	if f.s.c.cfg.LocksInMemory == 0 || order.TransferLeader == nil && order.Merge == nil {
		f.s.st.Answer(order)
		return
	}
	ctx := &kvrpcpb.Context{RegionId: order.RegionId, RegionEpoch: order.RegionEpoch, MaxExecutionDurationMs: 1000}
	f.serve(f.newTask(&txn.SaveLocksRequest{Context: ctx}), 0, func(any) {
		f.s.p.Soon(0, func() { f.s.st.Answer(order); f.s.pump() })
	})
}

// checkWait checks that a task which waits for a lock is answered after the longest wait (T22, T23).
func (f *front) checkWait(t *request.Task) {
	if owner := t.Owner.(*served); !owner.waited && f.executor.WaitsForLock(t) {
		owner.waited = true
		f.checkExpired(t.Result.Blocked)
		f.s.p.After(lockwait.MaxWait+request.MaxCommitWait, func() {
			if f.executor.WaitsForLock(t) {
				f.s.c.violate("store %d lets a request wait for a lock beyond its time limit", f.s.id)
			}
		})
	}
}

// meeting is a transaction that has met another transaction's lock on a key.
type meeting struct {
	txn, owner uint64
	key        string
}

// checkExpired checks that a transaction waits for a lock that had expired at its start only after an answer
// has named that lock (T28). b is nil for the wait for a commit.
func (f *front) checkExpired(b *request.Blocked) {
	if b != nil && b.Expires < keys.Physical(b.Txn) && !f.named[meeting{b.Txn, b.Owner, string(b.Key)}] {
		f.s.c.violate("store %d lets a request wait for the expired lock on %s", f.s.id, b.Key)
	}
}

// checkLockAnswer records the lock that an answer names, and checks that the request has not waited for its
// own transaction (T28).
func (f *front) checkLockAnswer(t *request.Task) {
	b := t.Result.Blocked
	if b == nil {
		return
	}
	f.named[meeting{b.Txn, b.Owner, string(b.Key)}] = true
	if owner, key := t.WaitedFor(); owner == b.Txn {
		f.s.c.violate("store %d lets a transaction wait for its own lock on %s", f.s.id, key)
	}
}

// checkForced checks that no lock is forced above a commit timestamp that a scheduler may still issue (T22).
func (f *front) checkForced(resp request.Response) {
	locked, _ := resp.(*kvrpcpb.PessimisticLockResponse)
	for _, r := range locked.GetResults() {
		if ts := r.LockedWithConflictTs; ts > f.s.c.sched.grants.granted.stamp {
			f.s.c.violate("store %d forces a lock above %s, which no scheduler has issued", f.s.id, stamp(ts))
		}
	}
}

// busy names something that the store holds for requests, or returns "" if there is nothing.
func (f *front) busy() string {
	if what := f.executor.Busy(); what != "" || f.unanswered == 0 {
		return what
	}
	return fmt.Sprint(f.unanswered, " requests have no answer")
}
