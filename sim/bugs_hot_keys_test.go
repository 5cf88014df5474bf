package sim

// hotKeyBugs are deliberate bugs in what makes transactions fast: waits in the store, writes that are left
// out, and what a leader keeps in memory.
var hotKeyBugs = []bug{
	{
		name: "waiter-stays-beyond-its-time", pitfall: "T22", file: "kv/request/lock_wait.go",
		old: "	case x.blocked[w] == nil:\n", broken: "	case x.blocked[w] == nil || w.Freed == nil:\n",
	},
	{
		name: "lock-forced-above-an-unissued-commit", pitfall: "T22", file: "kv/txn/kv_pessimistic_lock.go",
		old: `newest.CommitTS > p.c.issued {`, broken: `newest.CommitTS > p.c.issued+1 {`,
	},
	{
		name: "wait-for-a-commit-never-ends", pitfall: "T23", file: "kv/request/commit_wait.go",
		old: `x.After(MaxCommitWait, `, broken: `x.After(time.Hour, `,
	},
	{
		name: "any-lock-replaces-a-rollback", pitfall: "T3", file: "kv/txn/kv_batch_rollback.go",
		old: `l.StartTS > t.StartTS && `, broken: ``,
	},
	{
		name: "lock-request-misses-its-rollback", pitfall: "T17", file: "kv/txn/kv_pessimistic_lock.go",
		old: `needs.Since = c.oldest()`, broken: `needs.Since = c.req.ForUpdateTs`,
	},
	{
		name: "cache-outlives-its-leadership", pitfall: "T24", file: "kv/request/known_snapshot.go",
		old: `return e.origin != now`, broken: `return false`,
	},
	{
		name: "cache-takes-any-commit-for-the-newest", pitfall: "T24", file: "kv/request/recent_records.go",
		old: "		t.write.newest = t.write.newest && k.recent[slot] < oldest\n", broken: "",
	},
	{
		name: "cache-keeps-what-a-write-changes", pitfall: "T24", file: "kv/request/leader_memory.go",
		old: "	k.cache.drop(t)\n", broken: "",
	},
	{
		name: "cache-keeps-a-read-beside-a-write", pitfall: "T24", file: "kv/request/record_cache.go",
		old: `ok && slot.written <= t.recalled.writes {`, broken: `ok {`,
	},
	{
		name: "inherited-lock-always-counts", pitfall: "T25", file: "kv/txn/mvcc/reader.go",
		old: `	if !inherited {`, broken: `	if !inherited || l != nil {`,
	},
	{
		name: "handover-ignores-newer-records", pitfall: "T26", file: "kv/request/lock_handover.go",
		old: ` || !t.write.newest {`, broken: ` {`,
	},
	{
		name: "handover-above-an-unissued-commit", pitfall: "T22", file: "kv/txn/kv_pessimistic_lock.go",
		old: `at > p.c.issued {`, broken: `at > p.c.issued+1 {`,
	},
}
