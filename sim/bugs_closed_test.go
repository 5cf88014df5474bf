package sim

// closedBugs are deliberate bugs in closed timestamps.
var closedBugs = []bug{
	{
		name: "snapshot-before-the-writers", pitfall: "T20", file: "sim/closed.go", // the shells have the order of the steps
		old:    `		t.Writers = c.executor.Close(ts)`,
		broken: `		c.read(t)`,
		also:   &bug{file: "sim/closed.go", old: "			c.read(t)\n", broken: "			t.Writers = c.executor.Close(ts)\n"},
	},
	{
		name: "writers-in-progress-do-not-count", pitfall: "T20", file: "kv/closed/leader.go",
		old:    `t.Writers[led.Region.Id]; writes {`,
		broken: `t.Writers[led.Region.Id]; writes && false {`,
	},
	{
		name: "extra-tick-skips-the-locks", pitfall: "T20", file: "kv/closed/leader.go",
		old:    "	l.due = l.due[:0]\n	for _, led",
		broken: "	l.due, t.Raw = l.due[:0], true\n	for _, led",
	},
	{
		name: "list-of-locks-from-any-leadership", pitfall: "T20", file: "kv/closed/leader.go",
		old:    `ok && isListOf(list, s.led) {`,
		broken: `ok {`,
	},
	{
		name: "list-of-locks-is-empty", pitfall: "T20", file: "kv/request/lock_index.go",
		old:    `		lists[id] = list`,
		broken: `		lists[id] = storage.LockList{Term: r.term, Version: r.version}`,
	},
	{
		name: "closed-at-the-index-of-a-view", pitfall: "T20", file: "kv/storage/raftkv/closed.go",
		old:    `Applied: applied, `,
		broken: `Applied: min(applied, v.Log.Applied), `,
	},
	{
		name: "later-terms-confirm-a-leader", pitfall: "T20", file: "kv/closed/confirm.go",
		old:    `v.Term != term {`,
		broken: `v.Term < term {`,
	},
	{
		name: "closed-during-a-split", pitfall: "T20", file: "kv/raftstore/machine/view.go",
		old:    `		!v.ChangesRange && `,
		broken: `		`,
	},
	{
		name: "new-regions-inherit-pairs-that-wait", pitfall: "T21", file: "kv/closed/replicas.go",
		old: "	for _, part := range v.Siblings {\n",
		broken: "	for _, p := range r.waiting {\n		r.counts.Timestamp = max(r.counts.Timestamp, p.Timestamp)\n	}\n" +
			"	for _, part := range v.Siblings {\n",
	},
}
