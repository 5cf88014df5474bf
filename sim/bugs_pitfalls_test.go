package sim

// pitfallBugs are deliberate bugs that each break a guarantee of a raft group (R) or of a store (S) that the
// other lists do not cover.
var pitfallBugs = []bug{
	// Elections and leadership.
	{
		name: "transfer-to-a-peer-that-is-down", pitfall: "R7", file: "kv/raftstore/machine/op_transfer.go",
		old:    `	case !p.answers(ho.round, q) || ho.stores.isSilent(q.StoreId):`,
		broken: `	case false:`,
	},
	{
		name: "transfer-bounces-off-the-lease", pitfall: "R6", file: "raft/vote_hold.go",
		old:    `parseTransferToken(m.Context); ok && r`,
		broken: `parseTransferToken(m.Context); ok && m.Term == 0 && r`,
	},
	{
		name: "promoted-peer-does-not-vote", pitfall: "R13", file: "raft/candidate.go",
		old:    "\tr.adoptCommit(&m)\n\tpre := ",
		broken: "\tif !r.isVoter() {\n\t\treturn\n\t}\n\tr.adoptCommit(&m)\n\tpre := ",
	},
	{
		name: "removed-peers-buried-too-early", pitfall: "R4, S8", file: "kv/raftstore/machine/op_stale.go",
		old:    `	if p.isLeader() && p.node.ChangesKnown() {`,
		broken: `	if p.isLeader() {`,
		also: &bug{
			file:   "kv/raftstore/machine/op_stale.go",
			old:    ` || p.isLeader() && !p.node.ChangesKnown() {`,
			broken: ` {`,
		},
	},
	{
		name: "removal-told-before-it-is-durable", pitfall: "R4", file: "raft/log_window.go",
		old:    `	if l.lastConfChange > l.durable.commit {`,
		broken: `	if l.lastConfChange > l.committed {`,
		also: &bug{
			file:   "raft/ready.go",
			old:    `		l.confChangeToSync() || `,
			broken: `		r.leaderState.withheld.last > rn.reported.hard.Commit || `,
		},
	},
	{
		name: "leader-of-two-removed", pitfall: "R4", file: "kv/raftstore/machine/rules/members.go",
		old:    `	if voters <= 2 && (`,
		broken: `	if voters < 1 && (`,
		also: &bug{
			file:   "raft/membership.go",
			old:    `	return len(old) <= 2 && old`,
			broken: `	return len(old) < 1 && old`,
		},
	},
	{
		name: "change-without-the-commit-before", pitfall: "R2", file: "raft/ready.go",
		old: `		writeCommit = writeCommit || l.lastConfChange > l.inProgress.entries
`,
	},
	{
		name: "removed-peer-forgotten-at-the-start", pitfall: "R4", file: "kv/raftstore/steps.go",
		old:    `	return b != nil, err`,
		broken: `	return false, errors.Annotatef(err, "%v", b)`,
	},
	// Reads.
	{
		name: "replica-reads-what-it-has", pitfall: "R8, R10", file: "kv/raftstore/machine/op_read.go",
		old:    `	b.id, b.lastRequestAt = rd.nextRead, p.ticks`,
		broken: "\tb.id, b.lastRequestAt = rd.nextRead, p.ticks\n\tif !p.isLeader() {\n\t\tb.index = max(p.applied.Index, 1)\n\t}",
	},
	{
		name: "read-index-through-a-split", pitfall: "S14", file: "kv/raftstore/machine/op_read.go",
		old:    "	if r.Version != p.region.RegionEpoch.Version {\n		rd.refuse",
		broken: "	if r.Version > p.region.RegionEpoch.Version {\n		rd.refuse",
		also: &bug{
			file:   "kv/raftstore/machine/view.go",
			old:    "	return v.CheckVersion(before.Region.GetRegionEpoch().GetVersion())\n",
			broken: "	return nil\n",
			also: &bug{ // or the read is checked against the range in the grant
				file:   "kv/storage/raftkv/raftkv.go",
				old:    "done(&snapshot{snap, s, recorder, g.Region, before.PeerID, g.Term}, nil)",
				broken: "done(&snapshot{snap, s, recorder, before.Region, before.PeerID, g.Term}, nil)",
			},
		},
	},
	{
		name: "frozen-region-reads", pitfall: "S14", file: "kv/raftstore/machine/op_read.go",
		old:    `	if p.merge.frozen() {`,
		broken: `	if p.merge.frozen() && p.merge.yielded {`,
	},
	{
		name: "frozen-region-writes", pitfall: "S17", file: "kv/raftstore/machine/op_write.go",
		old:    `	if p.merge.frozen() {`,
		broken: `	if p.merge.frozen() && p.merge.yielded {`,
		also: &bug{
			file:   "kv/raftstore/machine/apply/applier.go",
			old:    `	if a.merge != nil && c.Kind != entry.RollbackMerge {`,
			broken: `	if a.merge != nil && a.yielded && c.Kind != entry.RollbackMerge {`,
		},
	},
	{
		name: "replica-reads-ahead-of-the-leader", pitfall: "R10, S14", file: "kv/raftstore/machine/op_life.go",
		old:    `AnnounceApplied: true`,
		broken: `AnnounceApplied: false`,
	},
	// Splits and merges.
	{
		name: "early-votes-dropped", pitfall: "S6", file: "kv/raftstore/machine/store_machine.go",
		old:    `		m.early.keep(msg) // `,
		broken: `		// `,
	},
	{
		name: "index-keeps-the-parents-range", pitfall: "S4", file: "kv/raftstore/machine/op_init_split.go",
		old:    "	if _, ok := m.present[divided.Id]; ok {\n",
		broken: "	if _, ok := m.present[divided.Id]; !ok {\n",
	},
	{
		name: "claims-forgotten", pitfall: "S3", file: "kv/raftstore/machine/op_merge_reserve.go",
		old:    `	m.reserved[id] = c.Region`,
		broken: `	delete(m.reserved, id)`,
	},
	{
		name: "merge-not-recorded", pitfall: "S3, S17, tikv #7027", file: "kv/raftstore/machine/apply/op_merge_target.go",
		old:    `		a.records = rules.JoinRecords(`,
		broken: `		_ = rules.JoinRecords(`,
	},
	{
		name: "snapshot-thaws-a-frozen-region", pitfall: "S17, tikv #12232",
		file:   "kv/raftstore/machine/rules/merge_records.go",
		old:    `	if s.State == raft_serverpb.PeerState_Merging {`,
		broken: `	if s.State == raft_serverpb.PeerState_Applying {`,
	},
	{
		name: "source-taken-in-while-it-serves", pitfall: "S14, S17", file: "kv/raftstore/machine/apply/op_merge_target.go",
		old:    `	if s.yielded && s.merge.GetCommit() == b.Index {`,
		broken: `	if s.merge.GetCommit() == b.Index {`,
	},
	{
		name: "merge-of-regions-on-different-stores", pitfall: "S17", file: "kv/raftstore/machine/rules/merge.go",
		old:    `		if t == nil || t.Role != q.Role {`,
		broken: `		if t != nil && t.Role != q.Role {`,
	},
	// Crashes.
	{
		name: "commit-index-not-raised-at-a-start", pitfall: "S1", file: "kv/raftstore/machine/op_life.go",
		old:    `	hs.Commit = max(hs.Commit, applied.Index)`,
		broken: `	hs.Commit = min(hs.Commit, r.Raft.GetLastIndex())`,
		also: &bug{
			file:   "raft/raft.go",
			old:    `	log.committed = max(log.applied, hard.Commit)`,
			broken: `	log.committed = hard.Commit`,
		},
	},
	{
		name: "tombstone-not-synced", pitfall: "S7, S24", file: "kv/raftstore/machine/apply/machine.go",
		old:    "	m.writeTombstone(batch, r, t.PeerID, records, t.Into)\n	round.Sync = true\n",
		broken: "	m.writeTombstone(batch, r, t.PeerID, records, t.Into)\n",
	},
	// Hibernation.
	{
		name: "silent-store-not-noticed", pitfall: "S21", file: "kv/raftstore/machine/liveness.go",
		old:    `n.ticks-s.heardAt >= uint64(n.cfg.ElectionTicks) {`,
		broken: `n.ticks-s.heardAt >= uint64(n.cfg.ElectionTicks)<<20 {`,
	},
	{
		name: "restart-of-a-store-not-noticed", pitfall: "S21", file: "kv/raftstore/machine/liveness.go",
		old:    `	if s.bootID != alive.BootID {`,
		broken: `	if s.bootID == 0 {`,
	},
}
