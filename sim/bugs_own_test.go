package sim

// ownBugs are deliberate bugs in Shoal's own client, and in the store's validation of its reads. Bugs that
// need rare schedules are in the packages keyclient (bugs_test.go) and txn (kv_atomic_bugs_test.go).
var ownBugs = []bug{
	{
		name: "late-timestamp-serves-later-writers", pitfall: "late answers", file: "kv/request/fetch_timestamp.go",
		old: `			x.prove(t, answer)`, broken: `			x.prove(t, fetchedTimestamp{x.memory.marks.requested, ts})`,
		also: &bug{
			file: "kv/request/fetch_timestamp.go",
			old:  "	x.asked = make(map[uint64]leadership)\n", broken: "	x.asked, x.fetching = make(map[uint64]leadership), false\n",
		},
	},
	{
		name: "own-absent-key-is-not-recorded", pitfall: "T30", file: "client/keyclient/txn.go",
		old:    "			rows[i], stored = stored[0], stored[1:]\n",
		broken: "			rows[i], stored = stored[0], stored[1:]\n			if rows[i].Value == nil {\n				delete(t.keys, string(rows[i].Key))\n			}\n",
	},
	{
		name: "own-end-of-a-range-is-not-recorded", pitfall: "T30", file: "client/keyclient/txn_scan.go",
		old: "		s.record(s.q.Range)\n", broken: "",
	},
	{
		name: "own-stopped-scan-is-not-recorded", pitfall: "T30", file: "client/keyclient/txn_scan.go",
		old: "		s.record(s.upTo(row.Key))\n", broken: "",
	},
	{
		name: "own-deletion-is-overlooked", pitfall: "T30", file: "kv/txn/validation.go",
		old: `change == nil || change.CommitTS`, broken: `change == nil || change.Kind == keys.KindDelete || change.CommitTS`,
	},
	{
		name: "own-validation-passes-locks", pitfall: "T30", file: "kv/txn/validation.go",
		old: `	if changes && l.StartTS != v.StartTS`, broken: `	if changes && false && l.StartTS != v.StartTS`,
	},
	{
		name: "own-validation-is-a-read-at-the-start", pitfall: "T30", file: "kv/txn/kv_atomic.go",
		old: `c.needs(c.written(), q.Start, q.CommitAt)`, broken: `c.needs(c.written(), q.Start)`,
	},
	{
		name: "own-commit-does-not-wait-for-writers", pitfall: "T30", file: "kv/request/async_commit.go",
		old: `	if len(k.writers) > 0 && t.needs.Isolated {`, broken: `	if t.order.least == 0 && t.needs.Isolated {`,
	},
	{
		name: "own-later-writer-commits-below-a-validation", pitfall: "T30", file: "kv/request/async_commit.go",
		old: `version, sees = t.order.wanted-1, t.order.wanted`, broken: `sees = t.order.wanted`,
	},
	{
		name: "own-primary-commits-below-the-readers-of-other-regions", pitfall: "T7", file: "client/keyclient/commit.go",
		old: `CommitAt: x.above, `, broken: ``,
	},
	{
		name: "own-bound-ignores-the-readers", pitfall: "T34", file: "kv/txn/kv_prewrite.go",
		old: `resp.MinCommitTs = c.least`, broken: `resp.MinCommitTs = c.req.StartVersion + 1`,
	},
	{
		name: "own-bound-counts-as-issued", pitfall: "T29", file: "client/keyclient/two_phases.go",
		old: `first.above = x.bound - 1`, broken: `first.above = x.bound`,
	},
	{
		name: "own-parallel-commit-takes-a-lost-prewrite-for-a-failure", pitfall: "T36", file: "client/keyclient/parallel.go",
		old: `case err != nil && x.mayStillLock:`, broken: `case false:`,
	},
	{
		name: "own-parallel-commit-settles-without-its-primary", pitfall: "T36", file: "client/keyclient/parallel.go",
		old: `append(x.secondaries(), x.primary())`, broken: `x.secondaries()`,
	},
	{
		name: "own-parallel-commit-lists-no-keys", pitfall: "T36", file: "client/keyclient/two_phases.go",
		old: `req.Secondaries = x.secondaries()`, broken: `req.Secondaries = nil`,
	},
	{
		name: "own-parallel-commit-takes-the-last-bound", pitfall: "T36", file: "client/keyclient/two_phases.go",
		old: `max(x.bound, resp.MinCommitTs)`, broken: `resp.MinCommitTs`,
	},
	{
		name: "own-parallel-commit-is-resolved-without-all-locks", pitfall: "T36", file: "client/keyclient/resolve.go",
		old: `commitTS = resp.CommitTs`, broken: `commitTS = max(commitTS, resp.CommitTs)`,
	},
	{
		name: "own-parallel-commit-is-resolved-below-a-bound", pitfall: "T36", file: "client/keyclient/resolve.go",
		old: `commitTS = max(commitTS, l.MinCommitTs)`, broken: `commitTS = l.MinCommitTs`,
	},
	{
		name: "own-parallel-commit-counts-an-ordinary-lock", pitfall: "T36", file: "client/keyclient/parallel.go",
		old: `case x.unbounded:`, broken: `case false:`,
	},
	{
		name: "own-parallel-commit-is-resolved-with-an-ordinary-lock", pitfall: "T36", file: "client/keyclient/resolve.go",
		old: `ordinary = ordinary || !l.UseAsyncCommit`, broken: `ordinary = false`,
	},
	{
		name: "own-parallel-commit-is-left-to-a-single-call", pitfall: "T35", file: "kv/commands/async_locks.go",
		old: `q.Context.GetTxnSource() != atomicpb.OfSweep`, broken: `q.Context.GetTxnSource() == atomicpb.WithBound`,
	},
	{
		name: "own-parallel-commit-is-missed-by-its-sweep", pitfall: "T35", file: "kv/commands/async_locks.go",
		old: `append(slices.Clip(l.Key), 0)`, broken: `slices.Clip(l.Key)`,
	},
	{
		name: "own-rollback-is-trusted-after-gc", pitfall: "T31, T36", file: "client/keyclient/commit.go",
		old: `err = x.checkKept(ctx)`, broken: `err = nil`,
	},
	{
		name: "own-present-read-passes-a-primary-lock", pitfall: "T37", file: "kv/txn/kv_read.go",
		old: ` && !v.present`, broken: ``,
	},
	{
		name: "own-present-get-does-not-wait", pitfall: "T37", file: "kv/request/present.go",
		old: "	k.followWriters(t, keys.MaxTimestamp, anyWriter)\n", broken: "",
	},
	{
		name: "own-present-scan-overlooks-writers", pitfall: "T37", file: "kv/request/optimistic_scans.go",
		old: `*r = Result{Response: t.needs.GiveUp()}`, broken: `k.noteScanned(t, read)`,
	},
	{
		name: "own-present-get-leaves-no-mark", pitfall: "T37", file: "kv/request/present.go",
		old: "	k.mark(t)\n", broken: "",
	},
	{
		name: "own-short-scan-overlooks-writers", pitfall: "T7", file: "kv/request/optimistic_scans.go",
		old: `*r = Result{Next: t.command}`, broken: `k.noteScanned(t, read)`,
	},
	{
		name: "own-short-scan-is-forgotten", pitfall: "T7", file: "kv/request/async_commit.go",
		old: `, scans.version+1)`, broken: `)`,
	},
	{
		name: "own-present-scan-leaves-no-mark", pitfall: "T37", file: "kv/request/async_commit.go",
		old: `max(k.marks.newest(t), scans.mark)`, broken: `k.marks.newest(t)`,
	},
	{
		name: "own-cut-page-ends-its-region", pitfall: "T30", file: "client/keyclient/scan.go",
		old: ` && !page.Has(atomicpb.Cut) {`, broken: ` {`,
	},
	{
		name: "own-commit-is-sent-again", pitfall: "T31", file: "client/keyclient/commit.go",
		old: "o.once, o.option = true,", broken: "o.once, o.option = false,",
	},
	{
		name: "own-late-commit-passes-its-rollback", pitfall: "T31", file: "kv/txn/kv_atomic.go",
		old: `	case end.RolledBack:`, broken: `	case end.RolledBack && false:`,
	},
	{
		name: "own-copies-of-a-commit-do-not-agree", pitfall: "T31", file: "client/keyclient/commit.go",
		old: `	if !x.Repeatable || x.settled ||`, broken: `	if true || x.settled ||`,
	},
	{
		name: "own-members-of-a-rejected-batch-are-proposed-singly", pitfall: "T32", file: "kv/request/batch.go",
		old: "	if head.batch == nil || err != nil && !stderrors.Is(err, region.ErrUndetermined) {\n",
		broken: `	if head.batch != nil && err != nil && !stderrors.Is(err, region.ErrUndetermined) {
		for i, m := range head.batch.members {
			if i > 0 && m.response != nil && m.task.step == Write {
				var own []storage.Modify
				for _, w := range head.Result.Writes {
					if _, ts, _ := keys.SplitVersion(w.Key); ts == head.batch.first+uint64(i) || ts == m.needs.Prewrite.StartTS {
						own = append(own, w)
					}
				}
				m.task.Result, m.task.Term = Result{Writes: own, Response: m.response}, head.Term
				m.task.Wake(Write)
				head.batch.members[i].task = new(Task)
			}
		}
		return
	}
	if head.batch == nil {
`,
	},
	{
		name: "own-member-misses-the-records-of-its-batch", pitfall: "T32", file: "kv/request/batch.go",
		old: "		snap.showRecords(own.Writes, commitTS)\n", broken: "",
	},
	{
		name: "own-members-of-a-rejected-batch-succeed", pitfall: "T32", file: "kv/request/batch.go",
		old:    "	if head.batch == nil || err != nil && !stderrors.Is(err, region.ErrUndetermined) {\n",
		broken: "	if !stderrors.Is(err, region.ErrUndetermined) {\n		err = nil\n	}\n	if head.batch == nil {\n",
	},
	{
		name: "own-queue-outlives-its-last-turn", pitfall: "T22", file: "kv/request/key_queue.go",
		old: "		delete(x.queues.byKey, q.id)\n", broken: "",
	},
	{
		name: "own-waiter-is-removed-without-an-answer", pitfall: "T22", file: "kv/request/key_queue.go",
		old: "x.answerWaiter(q.waiters[at], atomicpb.NotYet)", broken: "x.removeWaiter(q.waiters[at])",
	},
	{
		name: "own-resolver-rolls-back-a-missing-primary", pitfall: "T5", file: "client/keyclient/resolve.go",
		old: "			return status{running: true}, nil\n", broken: "			return status{}, nil\n",
	},
}
