package sim

// lazyApplyBugs are deliberate bugs in two parts: followers that delay the applying of entries, and sorted
// write batches.
var lazyApplyBugs = []bug{
	{
		name: "delayed-entries-count-as-applied", pitfall: "R10", file: "kv/raftstore/machine/op_read.go",
		old:    `if b.index == 0 || b.index > p.applied.Index {`,
		broken: `if b.index == 0 || b.index > p.applied.Index+uint64(len(p.unapplied)) {`,
		also: &bug{ // or the read itself ends the delay in the same round
			file: "kv/raftstore/machine/lazy_apply.go", old: `		len(p.reads.batches) == 0 && `, broken: `		`,
		},
	},
	{
		name: "delayed-entries-wait-for-ever", pitfall: "S1", file: "kv/raftstore/machine/lazy_apply.go",
		old:    `due := l.since + l.cfg.ApplyDelay; l.now < due &&`,
		broken: `due := l.now + l.cfg.ApplyDelay; l.now < due &&`,
	},
	{
		name: "delayed-entries-overtaken", pitfall: "S1", file: "kv/raftstore/machine/lazy_apply.go",
		old:    "func (l *lazyApply) submit(p *peer, task apply.Work) {\n	l.applyNow(p)\n",
		broken: "func (l *lazyApply) submit(p *peer, task apply.Work) {\n",
	},
	{
		name: "first-write-to-a-key-wins", pitfall: "S1", file: "kv/raftstore/machine/apply/sorted_batch.go",
		old:    `cmp.Compare(x.at, y.at)`,
		broken: `cmp.Compare(y.at, x.at)`,
	},
}

// memoryBugs are deliberate bugs of the limits for entries in memory.
var memoryBugs = []bug{
	{
		name: "slow-follower-takes-in-all", pitfall: "S23, R16", file: "kv/raftstore/machine/memory.go",
		old:    `em.overBudget() && p.applied.Index < log.Committed()`,
		broken: `em.overBudget() && p.applied.Index > log.Committed()`,
	},
	{
		name: "uncommitted-entries-close-the-budget", pitfall: "S23, R1", file: "kv/raftstore/machine/memory.go",
		old:    `em.overBudget() && p.applied.Index < log.Committed()`,
		broken: `em.overBudget() && p.applied.Index < log.LastIndex()`,
	},
	{
		name: "entries-kept-for-nobody", pitfall: "R16", file: "raft/memory.go",
		old:    `	to := min(l.cache.counted, r.replicatedToAll())`,
		broken: `	to := min(l.offset, r.replicatedToAll())`,
	},
}
