package sim

// taskSetBugs are deliberate bugs in request.TaskSet, in which the requests of one message share snapshots
// and writes, and in its driver.
var taskSetBugs = []bug{
	{
		name: "task-set-forgets-one-that-waits", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    `			p.Alone = append(p.Alone, alone)`,
		broken: `			_ = alone`,
	},
	{
		name: "task-set-has-two-time-limits", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    ` && set.MaxDuration == t.MaxDuration &&`,
		broken: ` &&`,
	},
	{
		name: "task-set-does-not-wait-for-latches", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    "		t.next = x.Start(t)\n",
		broken: "		if t.next = x.Start(t); t.next == Wait {\n			t.step, t.next = Read, Read\n		}\n",
	},
	{
		name: "task-set-loses-a-write", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    "	for _, t := range set.Tasks[1:] {\n		writes = append(",
		broken: "	for _, t := range set.Tasks[min(2, len(set.Tasks)):] {\n		writes = append(",
	},
	{
		name: "task-set-answers-again-after-its-time", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    `	if !slices.ContainsFunc(set.Tasks, over) {`,
		broken: `	if set.step == Write || !slices.ContainsFunc(set.Tasks, over) {`,
	},
	{
		name: "task-set-writes-in-any-term", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    `	return writes, set.Tasks[0].Term`,
		broken: `	return writes, 0`,
	},
	{
		name: "task-set-ignores-the-outcome", pitfall: "task sets", file: "kv/request/task_set.go",
		old:    `x.Written(t, err)`,
		broken: `x.Written(t, nil)`,
	},
	{
		name: "run-takes-the-time-limit-for-a-rejection", pitfall: "task sets", file: "kv/request/run.go",
		old:    "	p.late = x.GiveUpSet(p.run.TaskSet, cause)\n",
		broken: "	p.late = x.SetWritten(p.run.TaskSet, cause).Answered\n",
	},
	{
		name: "sequence-keeps-the-task-that-has-left", pitfall: "task sets", file: "kv/request/sequence.go",
		old:    "		r.Tasks = slices.Delete(r.Tasks, r.executed, r.executed+1)\n",
		broken: "",
	},
	{
		name: "run-forgets-one-that-has-left", pitfall: "task sets", file: "kv/request/run.go",
		old:    "		r.Shell.Fork(set).continueElsewhere()\n",
		broken: "		if set.step == Wait {\n			r.Shell.Fork(set).continueElsewhere()\n		}\n",
	},
}
