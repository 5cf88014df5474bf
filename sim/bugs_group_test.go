package sim

// groupBugs are deliberate bugs in request.Group, in which the requests of one message share snapshots and
// writes.
var groupBugs = []bug{
	{
		name: "group-forgets-one-that-waits", pitfall: "groups", file: "kv/request/group.go",
		old:    `			p.Alone = append(p.Alone, alone)`,
		broken: `			_ = alone`,
	},
	{
		name: "group-has-two-time-limits", pitfall: "groups", file: "kv/request/group.go",
		old:    ` && g.MaxDuration == t.MaxDuration &&`,
		broken: ` &&`,
	},
	{
		name: "group-does-not-wait-for-latches", pitfall: "groups", file: "kv/request/group.go",
		old:    "		t.next = x.Start(t)\n",
		broken: "		if t.next = x.Start(t); t.next == Wait {\n			t.step, t.next = Read, Read\n		}\n",
	},
	{
		name: "group-loses-a-write", pitfall: "groups", file: "kv/request/group.go",
		old:    "	for _, t := range g.Tasks[1:] {\n		writes = append(",
		broken: "	for _, t := range g.Tasks[min(2, len(g.Tasks)):] {\n		writes = append(",
	},
	{
		name: "group-answers-again-after-its-time", pitfall: "groups", file: "kv/request/group.go",
		old:    `	if !slices.ContainsFunc(g.Tasks, over) {`,
		broken: `	if g.step == Write || !slices.ContainsFunc(g.Tasks, over) {`,
	},
	{
		name: "group-writes-in-any-term", pitfall: "groups", file: "kv/request/group.go",
		old:    `	return writes, g.Tasks[0].Term`,
		broken: `	return writes, 0`,
	},
	{
		name: "group-ignores-the-outcome", pitfall: "groups", file: "kv/request/group.go",
		old:    `x.Written(t, err)`,
		broken: `x.Written(t, nil)`,
	},
}
