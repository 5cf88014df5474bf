package sim

// schedulerBugs are deliberate bugs in the schedulers' decisions (P3 to P10). The bugs of timestamps and IDs
// are in another list.
var schedulerBugs = []bug{
	{
		name: "silent-learner-promoted", pitfall: "P8", file: "scheduler/schedule/check_rules.go",
		old:    `(k.r.DownSeconds(p.Id) > 0 || !k.isUp(p.StoreId)):`,
		broken: `p == nil:`,
		also: &bug{ // otherwise the region's leader rejects it
			file: "kv/raftstore/machine/op_confchange.go", old: `		if 2*alive <= voters {`,
			broken: `		if 2*alive <= voters && voters == 0 {`,
		},
	},
	{
		name: "leftover-learner-stays", pitfall: "P5, P8", file: "scheduler/schedule/check_rules.go",
		old:    `	case why == "unfit" && !k.cfg.EnableRemoveExtraReplica:`,
		broken: `	case why == "unfit":`,
	},
	{
		name: "lost-store-not-replaced", pitfall: "P8", file: "scheduler/schedule/check_rules.go",
		old:    `	return state == cluster.Down || down >= time.Duration(k.cfg.MaxStoreDownTime)`,
		broken: `	return state == cluster.Tombstone`,
	},
	{
		name: "snapshot-waited-for-without-end", pitfall: "P5", file: "scheduler/schedule/stuck.go",
		old:    `	return waits && now.Sub(w.since) > c.ctl.Patience(r)`,
		broken: `	return waits && w.since.IsZero()`,
	},
	{
		name: "removed-before-added", pitfall: "P8", file: "scheduler/schedule/operator/build.go",
		old:    `	for _, p := range b.add {` + "\n" + `		b.steps = append(b.steps, AddLearner{p})`,
		broken: "\tfor i := 0; len(b.remove) > 0 && b.remove[i].StoreId != b.leader && b.remove[i].Role == 0; {\n\t\tb.steps, b.remove = append(b.steps, RemovePeer{b.remove[i]}), b.remove[1:]\n\t}\n\tfor _, p := range b.add {\n\t\tb.steps = append(b.steps, AddLearner{p})",
	},
	{
		name: "balance-without-tolerance", pitfall: "P7", file: "scheduler/schedule/score.go",
		old:    "	if c.leaderScore(from, -one) < c.leaderScore(to, +one) {\n		return false\n	}",
		broken: "	if c.leaderScore(from, 0) >= 0 {\n		return true\n	}",
	},
	{
		name: "rest-without-end", pitfall: "P7", file: "scheduler/schedule/balancer.go",
		old:    `			w.backoff = min(maxBackoff, w.backoff*13/10)`,
		broken: `			w.backoff = w.backoff * 13 / 10`,
	},
	{
		name: "operator-waits-for-a-dead-store", pitfall: "P5", file: "scheduler/schedule/operator/controller.go",
		old:    `		case c.dead(o, r, now) != "":`,
		broken: `		case c.dead(o, r, now) == "never":`,
	},
	{
		name: "undone-step-done-again", pitfall: "P5, S7", file: "scheduler/schedule/operator/operator.go",
		old:    `	case slices.Equal(o.reportedMembers, o.shapes[o.run.at+1]) && !slices.Equal(is, o.reportedMembers):`,
		broken: `	case len(is) == 1<<20:`,
	},
	{
		name: "stores-not-saved", pitfall: "P10", file: "scheduler/machine/stores.go",
		old:    `		Ops: append(claim, storeOp(store, self), selfOp(store.Id, self)),`,
		broken: `		Ops: append(claim, Op{"forgotten/" + storeKey(store.Id), storeOp(store, self).Value}, selfOp(store.Id, self)),`,
	},
	{
		name: "copied-directory-takes-the-place", pitfall: "S19", file: "scheduler/cluster/start.go",
		old:    `	case !self.Knows(last):`,
		broken: `	case last == 1:`,
		also: &bug{ // and the copy is not recognized as older, and the other process is not searched for
			file:   "scheduler/cluster/start.go",
			old:    `	case self.Progress < old.Self.Progress:`,
			broken: `	case true:` + "\n		return nil\n	case false:",
		},
	},
	{
		name: "replaced-process-is-heard", pitfall: "S19", file: "kv/raftstore/transport/newest.go",
		old:    `		return start == newest`,
		broken: `		return true`,
	},
	{
		name: "hole-filled-with-the-past", pitfall: "P3, P4", file: "scheduler/cluster/region.go",
		old:    `last != nil && r.behind(last) {`,
		broken: `last != nil && r == last {`,
	},
	{
		name: "older-version-takes-the-range", pitfall: "P3", file: "scheduler/cluster/region.go",
		old:    `		if epoch.GetVersion() < other.Meta.GetRegionEpoch().GetVersion() {`,
		broken: `		if epoch.GetVersion() < 0*other.Meta.GetRegionEpoch().GetVersion() {`,
	},
	{
		name: "older-configuration-taken", pitfall: "P3", file: "scheduler/cluster/region.go",
		old: `region.IsEpochStale(r.Meta.GetRegionEpoch(), known.Meta.GetRegionEpoch()) || r.Term > 0 &&`,
		// The term also rejects such a report.
		broken: `r.Meta.GetRegionEpoch().GetVersion() < known.Meta.GetRegionEpoch().GetVersion() || r == nil &&`,
	},
}
