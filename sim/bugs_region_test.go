package sim

// regionBugs are deliberate bugs of changes to a region: its members, its range, its stores.
var regionBugs = []bug{
	// Splits.
	{
		name: "lease-through-a-split", pitfall: "S14", file: "kv/raftstore/machine/op_split.go",
		old:    `return p.merge.frozen() || p.admin.Index > 0 && rules.EpochRuleOf`,
		broken: `return p.merge.frozen() || p.admin.Index > 0 && p.id == 0 && rules.EpochRuleOf`,
		also: &bug{ // or no other replica applies the split before the leader
			file: "kv/raftstore/machine/op_life.go", old: `AnnounceApplied: true`, broken: `AnnounceApplied: false`,
		},
	},
	{
		name: "child-made-over-its-parent", pitfall: "S3, S5", file: "kv/raftstore/machine/store_machine.go",
		old:    `	if m.taken(announced, sources) {`,
		broken: `	if id == 0 && m.taken(announced, sources) {`,
	},
	{
		name: "claim-not-checked", pitfall: "S3", file: "kv/raftstore/machine/op_merge_reserve.go",
		old:    `	if m.taken(c.Region, absorbs) {`,
		broken: `	if id == 0 && m.taken(c.Region, absorbs) {`,
		also: &bug{
			file:   "kv/raftstore/machine/store_machine.go",
			old:    `	if m.taken(announced, sources) {`,
			broken: `	if id == 0 && m.taken(announced, sources) {`,
		},
	},
	{
		name: "restart-bears-a-child-again", pitfall: "S24", file: "kv/raftstore/load.go",
		old:    `if r.Raft.GetLastIndex() > 0 || r.Apply.AppliedIndex`,
		broken: `if r.Apply.AppliedIndex`,
	},
	{
		name: "shape-not-synced", pitfall: "S24", file: "kv/raftstore/machine/rules/epoch.go",
		old:    `return r.bumpsVersion || r.bumpsConfVer }`,
		broken: `return r.bumpsVersion && r.bumpsConfVer }`,
	},
	{
		name: "range-unchecked-at-apply", pitfall: "S10", file: "kv/raftstore/machine/rules/epoch.go",
		old:    `		return EpochRule{checksVersion: true}`,
		broken: `		return EpochRule{}`,
		also: &bug{
			file:   "kv/raftstore/machine/apply/op_write.go",
			old:    `	if err := a.checkKeys(c.Body); err != nil {`,
			broken: `	if err := a.checkKeys(c.Body); err != nil && a == nil {`,
		},
	},
	{
		name: "split-keeps-the-version", pitfall: "S10", file: "kv/raftstore/machine/rules/split.go",
		old:    `version := r.RegionEpoch.Version + uint64(len(parts))`,
		broken: `version := r.RegionEpoch.Version`,
	},
	{
		name: "destruction-of-a-range-that-moved", pitfall: "S9", file: "kv/raftstore/machine/apply/machine.go",
		old:    `		eraseRegion(batch, a.region)`,
		broken: `		eraseRegion(batch, t.Destroy)`,
	},
	{
		name: "children-not-adopted", pitfall: "S6", file: "kv/raftstore/machine/op_init_split.go",
		old:    "	for _, r := range mail.Regions[:len(mail.Regions)-1] {\n",
		broken: "	for _, r := range mail.Regions[:max(1, len(mail.Regions)-1)-1] {\n",
	},
	{
		name: "rest-of-the-range-kept", pitfall: "S3", file: "kv/raftstore/machine/apply/op_split.go",
		old:    `	if bytes.Compare(old.StartKey, now.StartKey) < 0 {`,
		broken: `	if bytes.Compare(old.StartKey, now.StartKey) < -1 {`,
	},
	// Bulk loads.
	{
		name: "ingest-keeps-the-version", pitfall: "S26", file: "kv/raftstore/machine/apply/op_ingest.go",
		old:    `	next.RegionEpoch.Version++`,
		broken: `	next.RegionEpoch.Version += 0`,
	},
	{
		name: "ingest-without-its-table", pitfall: "S26", file: "kv/raftstore/ingest.go",
		old:    `			return apply.Missing, nil`,
		broken: `			return apply.Present, nil`,
		also: &bug{
			file: "kv/raftstore/ingest.go",
			old:  `	err = im.AddTables(names, batch)`,
			broken: `	if err = im.AddTables(names, batch); errors.Cause(err) == engine.ErrNoTable {
		err = batch.Commit(true)
	}`,
		},
	},
	// Merges.
	{
		name: "merge-without-all-of-the-source", pitfall: "S17", file: "kv/raftstore/machine/op_merge.go",
		old:    `		ready = ready && pr.Match >= g.state.Commit`,
		broken: `		ready = ready && pr.Match+g.state.Commit > 0`,
	},
	{
		name: "rollback-without-a-decision", pitfall: "S17", file: "kv/raftstore/machine/op_merge.go",
		old:    `	case mail.Refused:`,
		broken: `	case mail.Refused || mail.Unknown:`,
	},
	{
		name: "merge-at-another-epoch", pitfall: "S10, S17", file: "kv/raftstore/machine/rules/epoch.go",
		old:    "	case entry.CommitMerge, entry.RollbackMerge:\n		return EpochRule{checksVersion: true, checksConfVer: true, ",
		broken: "	case entry.CommitMerge, entry.RollbackMerge:\n		return EpochRule{",
	},
	{
		name: "merge-takes-a-source-that-lags", pitfall: "S17", file: "kv/raftstore/machine/apply/op_merge_target.go",
		old:    `	if s.yielded && s.merge.GetCommit() == b.Index {`,
		broken: `	if s != nil {`,
		also: &bug{
			file:   "kv/raftstore/machine/apply/op_merge_target.go",
			old:    `	if s == nil || s.applied.Index >= b.Index && s.merge.GetCommit() != b.Index {`,
			broken: `	if s == nil {`,
		},
	},
	{
		name: "lease-of-a-frozen-region", pitfall: "S14", file: "kv/raftstore/machine/op_split.go",
		old:    `	return p.merge.frozen() || p.admin.Index > 0 && rules.EpochRuleOf`,
		broken: `	return p.admin.Index > 0 && p.id == 0 && rules.EpochRuleOf`,
		also: &bug{
			file: "kv/raftstore/machine/op_life.go", old: `AnnounceApplied: true`, broken: `AnnounceApplied: false`,
		},
	},
	{
		name: "absorbed-region-keeps-its-record", pitfall: "S17", file: "kv/raftstore/machine/apply/op_merge_target.go",
		old:    `	m.writeTombstone(batch, s.region, s.peerID, s.records, into)`,
		broken: `	_ = into.Target`,
	},
	{
		name: "joined-version-too-low", pitfall: "S10", file: "kv/raftstore/machine/apply/op_merge_target.go",
		old:    `next.RegionEpoch.Version = max(a.region.RegionEpoch.Version, s.region.RegionEpoch.Version) + 1`,
		broken: `next.RegionEpoch.Version = a.region.RegionEpoch.Version + 1`,
	},
	{
		name: "absorbed-peer-may-come-back", pitfall: "S7", file: "kv/raftstore/machine/store_machine.go",
		old:    `	m.tombstones[g.RegionID] = rules.TombstoneOf(`,
		broken: `	m.tombstones[g.RegionID+g.Into.GetCommit()<<32] = rules.TombstoneOf(`,
	},
	{
		name: "tombstones-forgotten-by-a-restart", pitfall: "S7, S8", file: "kv/raftstore/load.go",
		old:    `		found.Tombstones[s.Region.Id] = rules.TombstoneOf(s)`,
		broken: `		_ = rules.TombstoneOf(s)`,
	},
	// Members.
	{
		name: "removed-peer-campaigns-on", pitfall: "R4, S8", file: "kv/raftstore/machine/op_stale.go",
		old:    `; n != nil && p.initialized() &&`,
		broken: `; n != nil && !p.initialized() &&`,
	},
	{
		name: "joint-commit-by-one-majority", pitfall: "R14", file: "raft/quorum/quorum.go",
		old:    `	return min(c[0].Committed(acked), c[1].Committed(acked))`,
		broken: `	return c[0].Committed(acked)`,
	},
	{
		name: "joint-vote-by-one-majority", pitfall: "R14", file: "raft/quorum/quorum.go",
		old:    `	case a == VoteWon && b == VoteWon:`,
		broken: `	case a == VoteWon || b == VoteWon:`,
	},
	{
		name: "joint-change-never-left", pitfall: "R14", file: "kv/raftstore/machine/rules/members.go",
		old:    `	cs.AutoLeave = joint`,
		broken: `	cs.AutoLeave = false`,
	},
	{
		name: "vote-dies-with-its-peer", pitfall: "S7, S24", file: "kv/raftstore/machine/op_life.go",
		old:    `	if hs.Term == 0 {`,
		broken: `	if hs.Term > 0 {`,
	},
	{
		name: "demoted-peer-still-votes-after-a-restart", pitfall: "R14", file: "kv/raftstore/machine/rules/members.go",
		old:    `			cs.Learners = append(cs.Learners, p.Id)`,
		broken: `			cs.Voters = append(cs.Voters, p.Id)`,
	},
	{
		name: "removed-peer-never-told", pitfall: "S8", file: "kv/raftstore/machine/store_machine.go",
		old:    `ToPeer: msg.FromPeer, IsTombstone: gone,`,
		broken: `ToPeer: msg.FromPeer, IsTombstone: gone && len(members) > 1<<20,`,
		also: &bug{
			file:   "kv/raftstore/machine/op_stale.go",
			old:    "	msg.IsTombstone = true\n",
			broken: "",
		},
	},
	// Recovery after the loss of a majority.
	{
		name: "recovery-raises-the-epoch-first", pitfall: "S10, S26", file: "kv/raftstore/machine/apply/op_recover.go",
		old: `	a.recover, a.lacksTables = f, false
`,
		broken: `	a.recover, a.lacksTables = f, false
	a.region = region.Clone(a.region)
	a.region.RegionEpoch.ConfVer = f.Next
`,
	},
	// Replicas whose data is damaged.
	{
		name: "damaged-replica-refuses-entries", pitfall: "S11", file: "raft/follower.go",
		old: `	resp := eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppendResponse, To: m.From}
`,
		broken: `	resp := eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppendResponse, To: m.From}
	if r.requestedSnapshot > 0 {
		return
	}
`,
	},
	{
		name: "requested-snapshot-replaces-the-log", pitfall: "R12", file: "raft/snapshot.go",
		old:    `index >= max(r.requestedSnapshot, l.LastIndex())`,
		broken: `index >= r.requestedSnapshot`,
		also: &bug{
			file:   "kv/raftstore/machine/op_damage.go",
			old:    `	if msg.MsgType != eraftpb.MessageType_MsgSnapshot || p.damage.reason == "" || p.removed ||`,
			broken: `	if p.id > 0 || msg.MsgType != eraftpb.MessageType_MsgSnapshot || p.damage.reason == "" || p.removed ||`,
		},
	},
	// Replicas that differ.
	{
		name: "leader-taken-for-right", pitfall: "S27", file: "kv/raftstore/machine/op_heal.go",
		old:    `	right, agreed := consistency.Proven(votes, len(votes))`,
		broken: `	right, agreed := own.Hash, len(votes) > 0`,
	},
	{
		name: "copy-counts-as-a-witness", pitfall: "S27", file: "kv/raftstore/machine/op_heal.go",
		old:    `{Hash: r.Hash, Copied: r.Copied})`,
		broken: `{Hash: r.Hash})`,
	},
	{
		name: "wrong-replica-stays", pitfall: "S27", file: "kv/raftstore/machine/op_heal.go",
		old: `	rp.reportHealing(p, consistency.Rebuilding, v.Keys)`,
		broken: `	if rp.releasePermit(p); p.id > 0 {
		return
	}`,
	},
	// The log.
	{
		name: "log-compacted-at-another-term", pitfall: "S15", file: "kv/raftstore/machine/apply/op_compact.go",
		old:    `		a.truncated = logstore.EntryID{Index: index, Term: term}`,
		broken: `		a.truncated = logstore.EntryID{Index: index, Term: max(term, a.applied.Term)}`,
	},
}
