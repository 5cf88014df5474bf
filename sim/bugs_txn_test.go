package sim

// txnBugs are deliberate bugs in the handling of requests (packages request, rawkv and txn). T4: bugs that
// need two transactions with equal timestamps are left to that package's model check, which has only a few
// timestamps.
var txnBugs = []bug{
	{
		name: "swap-without-a-latch", pitfall: "latches", file: "kv/rawkv/compare_and_swap.go",
		old:    `Needs{Latches: [][]byte{m.Key}, Swaps: true, Snapshot: true`,
		broken: `Needs{Latches: [][]byte{m.Key}[:0], Snapshot: true`,
	},
	{
		name: "latch-released-before-the-write-ends", pitfall: "latches", file: "kv/request/executor.go",
		old:    "		t.step = Write\n",
		broken: "		t.step = Write\n		x.release(t)\n",
	},
	{
		name: "latch-released-when-the-caller-gives-up", pitfall: "latches", file: "kv/request/executor.go",
		old:    "		return t.answer(region.ErrUndetermined)\n",
		broken: "		x.release(t)\n		return t.answer(region.ErrUndetermined)\n",
	},
	{
		name: "swap-in-any-term", pitfall: "S13", file: "kv/request/task.go",
		old:    `		t.Term = snap.Term()`,
		broken: `		t.Term = 0`,
	},
	{
		name: "prewrite-without-latches", pitfall: "T1", file: "kv/txn/kv.go",
		old:    `needs := request.Needs{Latches: users, Snapshot: true, OnFullDisk: true}`,
		broken: `needs := request.Needs{Snapshot: true}`,
	},
	{
		name: "repeated-prewrite-fails", pitfall: "T2", file: "kv/txn/kv_prewrite.go",
		old:    "	switch {\n	case end.CommitTS > 0:\n		return committedError(end.CommitTS)\n",
		broken: "	switch {\n",
	},
	{
		name: "prewrite-ignores-the-own-end", pitfall: "T2", file: "kv/txn/kv_prewrite.go",
		old:    `	if newest != nil && newest.CommitTS >= p.StartTS {`,
		broken: `	if newest != nil && newest.CommitTS > p.StartTS && newest.StartTS != p.StartTS {`,
	},
	{
		name: "rollback-without-a-record", pitfall: "T3", file: "kv/txn/mvcc/txn.go",
		old:    "	before, err := t.Newest(key, t.StartTS)\n",
		broken: "	if l == nil {\n		return nil\n	}\n	before, err := t.Newest(key, t.StartTS)\n",
	},
	{
		name: "rollbacks-are-collapsed", pitfall: "T3", file: "kv/txn/mvcc/txn.go",
		old:    `before.Kind == keys.KindRollback && !before.Protected {`,
		broken: `before.Kind == keys.KindRollback {`,
	},
	{
		name: "expired-transaction-is-not-rolled-back", pitfall: "T5", file: "kv/txn/kv_check_txn_status.go",
		old:    "	resp.Action = kvrpcpb.Action_TTLExpireRollback\n	return t.Rollback(key, l, end, true)",
		broken: "	resp.Action = kvrpcpb.Action_TTLExpireRollback\n	return nil",
	},
	{
		name: "missing-transaction-is-not-refused", pitfall: "T5", file: "kv/txn/kv_check_txn_status.go",
		old:    "	resp.Action = kvrpcpb.Action_LockNotExistRollback\n	return t.Rollback(key, nil, end, true)",
		broken: "	resp.Action = kvrpcpb.Action_LockNotExistRollback\n	return nil",
	},
	{
		name: "status-without-the-commit", pitfall: "T5", file: "kv/txn/kv_check_txn_status.go",
		old:    `		resp.CommitVersion = end.CommitTS`,
		broken: `		resp.CommitVersion = 0`,
	},
	{
		name: "push-is-not-written", pitfall: "T5", file: "kv/txn/kv_check_txn_status.go",
		old:    `		t.RewriteLock(key, l)`,
		broken: `		_ = key`,
	},
	{
		name: "commit-below-the-least-timestamp", pitfall: "T5", file: "kv/txn/kv_commit.go",
		old:    `	case commitTS < l.MinCommitTS:`,
		broken: `	case commitTS == 0:`,
	},
	{
		name: "commit-of-another-lock", pitfall: "T5", file: "kv/txn/kv_commit.go",
		old:    `	case l == nil || l.StartTS != t.StartTS:`,
		broken: `	case l == nil:`,
	},
	{
		name: "reader-is-not-remembered", pitfall: "T7", file: "kv/request/async_commit.go",
		old:    `	k.reads.note(t, version)`,
		broken: `	_ = version`,
	},
	{
		name: "readers-version-is-taken-for-issued", pitfall: "T29", file: "kv/request/async_commit.go",
		old:    "	if o.unproven() {\n		o.ahead++\n	}\n",
		broken: "	o.least = o.wanted\n",
	},
	{
		name: "reader-does-not-wait-for-the-write", pitfall: "T7", file: "kv/request/leader_memory.go",
		old:    `if t.order.ahead > 0 {`,
		broken: `if false {`,
	},
	{
		name: "new-leader-knows-no-readers", pitfall: "T7", file: "kv/request/async_commit.go",
		old:    `return t.order.synced != nil && t.order.synced.leadership == t.read.shown`,
		broken: `return true`,
	},
	{
		name: "merged-region-knows-no-readers", pitfall: "T7", file: "kv/request/async_commit.go",
		old:    `return t.order.synced != nil && t.order.synced.leadership == t.read.shown`,
		broken: `return t.order.synced != nil && t.order.synced.term == t.read.shown.term`,
	},
	{
		name: "missing-secondary-key-is-not-refused", pitfall: "T7", file: "kv/txn/kv_check_secondary_locks.go",
		old:    `				err = rollBack(t, key, l, end, true)`,
		broken: `				err = nil`,
	},
	{
		name: "any-key-taken-for-the-primary-one", pitfall: "T6", file: "kv/txn/kv_check_txn_status.go",
		old:    `	case c.req.VerifyIsPrimary && !`,
		broken: `	case !c.req.VerifyIsPrimary && !`,
	},
	{
		name: "earlier-value-is-committed", pitfall: "G1b", file: "kv/txn/kv.go",
		old:    `users[i+1:]`,
		broken: `users[:i]`,
	},
	{
		name: "insertion-replaces-a-value", pitfall: "T2", file: "kv/txn/kv_prewrite.go",
		old:    `	if err == nil && change != nil && change.Kind == keys.KindPut {`,
		broken: `	if err == nil && change != nil && change.Kind == keys.KindPut && p.req.UseAsyncCommit {`,
	},
	{
		name: "first-conflict-ends-a-repeated-commit", pitfall: "T2", file: "kv/txn/kv_prewrite.go",
		old:    "		p.refuse(k)\n		return nil\n",
		broken: "		if p.refuse(k); k.Locked == nil {\n			return k\n		}\n		return nil\n",
	},
	{
		name: "no-record-of-a-key-that-was-absent", pitfall: "T2", file: "kv/txn/kv_prewrite.go",
		old:    `append(p.locks, p.absent...)`,
		broken: `p.locks`,
	},
	{
		name: "scan-stops-before-the-lock-of-a-key", pitfall: "G-single", file: "kv/txn/mvcc/scanner.go",
		old: `recorded == nil || order == 0 ||`, broken: `recorded == nil || order != 0 &&`,
	},
	{
		name: "scan-ignores-noted-locks", pitfall: "T16", file: "kv/txn/scanning.go",
		old: "	scanner.OnlyLocksOn(s.mayBeLocked)\n", broken: "",
	},
	{
		name: "lock-hides-an-ingested-value", pitfall: "T18", file: "kv/txn/mvcc/reader.go",
		old:    `	return last.Versions > 0 && last.Region != 0 && last.Region == r.regionVersion()`,
		broken: `	return last.Versions > 0`,
	},
	{
		name: "sweep-forgets-asynchronous-commits", pitfall: "T9", file: "proto/gc/sweep.go",
		old:    `			s.status(l, false)`,
		broken: `			s.status(l, true)`,
	},
	{
		name: "reads-below-the-safe-point", pitfall: "T9", file: "kv/request/safe_point.go",
		old:    `	if point := safePoint(); version < point {`,
		broken: `	if point := safePoint(); version < point && false {`,
	},
	{
		name: "versions-go-before-all-stores-refuse-their-readers", pitfall: "T9", file: "scheduler/machine/upgrade.go",
		old:    `min(t.safe.gc, t.HeardPoint())`,
		broken: `t.safe.gc`,
	},
	{
		name: "newest-old-version-is-deleted", pitfall: "T9", file: "kv/txn/mvcc/txn.go",
		old:    "			seen = rec\n",
		broken: "			seen = rec\n			t.forget(key, rec)\n",
	},
	{
		name: "lost-pessimistic-lock-does-not-matter", pitfall: "T11", file: "kv/txn/kv_prewrite.go",
		old:    "	case action == kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK:\n		return p.lockNotFound(i)\n	case end.RolledBack:",
		broken: "	case action == kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK:\n		return nil\n	case end.RolledBack:",
	},
	{
		name: "pessimistic-lock-on-a-newer-version", pitfall: "T11", file: "kv/txn/kv_pessimistic_lock.go",
		old:    `	if newest.CommitTS > p.c.req.ForUpdateTs {`,
		broken: `	if newest.CommitTS > p.c.req.ForUpdateTs && p.c.force() {`,
	},
	{
		name: "every-timestamp-is-believed", pitfall: "T14", file: "kv/request/timestamp.go",
		old:    `	return ts > accepted`,
		broken: `	return false`,
	},
	{
		name: "estimate-of-the-schedulers-clock-never-falls", pitfall: "T14", file: "kv/request/timestamp.go",
		old:    `a.ahead <= ahead+maxLate.Milliseconds() && a.at+answersCount >= now {`,
		broken: `a.at <= now {`,
	},
	{
		name: "unverified-timestamps-are-refused-at-once", pitfall: "T14", file: "kv/request/executor.go",
		old:    "		return x.awaitTimestamp(t)\n	}\n	t.wait.unverified = 0",
		broken: "		return t.answer(&FutureError{t.wait.unverified, x.issued})\n	}\n	t.wait.unverified = 0",
	},
	{
		name: "leader-does-not-know-a-reader", pitfall: "T8", file: "kv/request/follower_read.go",
		old:    `t.Target.Replica, t.follower = false, true`,
		broken: `t.Target.Replica, t.follower = true, false`,
	},
	{
		name: "reader-passes-every-lock", pitfall: "T8", file: "kv/txn/kv_read.go",
		old:    `		l.MinCommitTS > v.version,`,
		broken: `		l.MinCommitTS > 0,`,
	},
	{
		name: "locks-are-not-noted", pitfall: "T16", file: "kv/request/leader_memory.go",
		old:    "	k.noteLocks(t)\n",
		broken: "",
	},
	{
		name: "earlier-leaders-locks-are-not-searched", pitfall: "T16", file: "kv/request/leader_memory.go",
		old:    `		t.index.foundLocks = allLocks(snap)`,
		broken: `		t.index.foundLocks = [][]byte{}`,
	},
	{
		name: "lock-is-forgotten-before-its-end", pitfall: "T16", file: "kv/request/leader_memory.go",
		old:    "	k.noteLocks(t)\n",
		broken: "	k.noteLocks(t)\n	k.forgetLocks(t)\n",
	},
	{
		name: "new-records-are-not-noted", pitfall: "T17", file: "kv/request/leader_memory.go",
		old:    "	k.noteRecords(t)\n",
		broken: "",
	},
	{
		name: "earlier-leaders-records-do-not-matter", pitfall: "T17", file: "kv/request/recent_records.go",
		old:    `	if s == nil || t.needs.Since <= s.since {`,
		broken: `	if s == nil {`,
	},
}
