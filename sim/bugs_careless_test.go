package sim

// carelessBugs are deliberate bugs that only show with clients that give up, or use old timestamps.
var carelessBugs = []bug{
	{
		name: "careless-lock-ignores-records-below-its-start", pitfall: "T27", file: "kv/txn/kv_pessimistic_lock.go",
		old: `newest.CommitTS < p.c.oldest() {`, broken: `newest.CommitTS < p.StartTS {`,
	},
	{
		name: "careless-lock-skips-the-search", pitfall: "T27", file: "kv/txn/kv_pessimistic_lock.go",
		old: `needs.Since = c.oldest()`, broken: `needs.Since = c.req.StartVersion`,
	},
	{
		name: "careless-insert-trusts-an-unknown-lock", pitfall: "T27", file: "kv/txn/kv_prewrite.go",
		old: "		return p.checkRecords(i, key)\n", broken: "		return nil\n",
	},
	{
		name: "careless-lock-reads-below-an-unknown-lock", pitfall: "T27", file: "kv/txn/kv_pessimistic_lock.go",
		old: `p.own.ForUpdateTS <= at:`, broken: `(p.own.ForUpdateTS <= at || !p.own.LockedWithConflict):`,
	},
	{
		name: "careless-lock-reads-below-a-forced-lock", pitfall: "T27", file: "kv/txn/kv_pessimistic_lock.go",
		old: `p.own.ForUpdateTS <= at:`, broken: `(p.own.ForUpdateTS <= at || p.own.LockedWithConflict):`,
	},
	{
		name: "careless-waiter-never-hears-of-an-expiry", pitfall: "T28", file: "kv/request/lock_wait.go",
		old: `if x.hasExpired(b.Expires) {`, broken: `if false {`,
	},
	{
		name: "careless-waiter-waits-for-itself", pitfall: "T28", file: "kv/request/lock_wait.go",
		old: "	x.endWaits(lock, LockRequests{owner, keys.MaxTimestamp})\n", broken: "",
	},
}
