package sim

// leaseBugs are deliberate bugs in the two halves of a lease: the leader's half, and the half of the
// followers, which hold their votes.
var leaseBugs = []bug{
	{
		name: "lease-from-the-answer", pitfall: "R11", file: "raft/vote_hold.go",
		old:    `pr.heldUntil = binary.BigEndian.Uint64(m.Context[8:]) + min(`,
		broken: `pr.heldUntil = r.hold.now + min(`,
	},
	{
		name: "lease-too-long", pitfall: "R11", file: "raft/vote_hold.go",
		old:    `min(m.Index, r.cfg.MaxLease)`,
		broken: `3*min(m.Index, r.cfg.MaxLease)`,
	},
	{
		name: "lease-by-the-leaders-own-settings", pitfall: "R11", file: "raft/vote_hold.go",
		old:    `min(m.Index, r.cfg.MaxLease)`,
		broken: `r.cfg.VoteHold / 11 * 9`,
	},
	{
		name: "lease-kept-through-transfer", pitfall: "R11", file: "raft/vote_hold.go",
		old:    `r.State == StateLeader && !r.transfer.sent && `,
		broken: `r.State == StateLeader && `,
	},
	{
		name: "followers-do-not-keep-the-lease", pitfall: "R11", file: "raft/vote_hold.go",
		old:    `func (r *Raft) holdsVote() bool { return r.heardLeader() || r.hold.now < r.hold.until }`,
		broken: `func (r *Raft) holdsVote() bool { return false }`,
	},
	{
		name: "votes-held-by-ticks", pitfall: "R11", file: "raft/vote_hold.go",
		old:    `	h.until = max(h.until, h.now+length)`,
		broken: `	h.until = max(h.until, h.now+length-length)`,
	},
	{
		name: "restart-forgets-the-lease", pitfall: "R11, tikv #15035", file: "kv/raftstore/vote_hold.go",
		old:    `cfg.FormerHold, cfg.HeldUntil = former, now+former`,
		broken: `cfg.FormerHold = former`,
	},
	{
		name: "restart-goes-by-the-new-settings", pitfall: "R11", file: "kv/raftstore/vote_hold.go",
		old:    `cfg.FormerHold, cfg.HeldUntil = former, now+former`,
		broken: `cfg.FormerHold, cfg.HeldUntil = former, now+cfg.VoteHold()`,
	},
	{
		name: "restart-forgets-void-tickets", pitfall: "R6, R11", file: "raft/vote_hold.go",
		old:    `	return term == h.previous.term && h.now < h.previous.until`,
		broken: `	return false`,
	},
	{
		name: "late-heartbeat-replaces-a-forgotten-withdrawal", pitfall: "R6, R11", file: "raft/vote_hold.go",
		old: `	h.cancelled = max(h.cancelled, transferID)`,
		broken: `	h.cancelled = max(h.cancelled, transferID)
	h.previous.until = 0`,
	},
	{
		name: "bundle-holds-no-vote", pitfall: "R11", file: "raft/bundle.go",
		old:    `	r.follow(h.From)`,
		broken: `	r.clock.electionElapsed = 0`,
	},
	{
		name: "bundle-lease-from-the-response", pitfall: "R11", file: "raft/bundle.go",
		old:    `PutUint64(context[8:], h.RoundStart)`,
		broken: `PutUint64(context[8:], r.hold.now)`,
	},
	{
		name: "bundle-answered-in-any-term", pitfall: "R11", file: "raft/bundle.go",
		old:    `r.State == StateFollower && r.Term == h.Term && r.Lead == h.From`,
		broken: `r.State == StateFollower`,
	},
	{
		name: "bundle-lacks-the-cancelled-transfer", pitfall: "R6, R11", file: "raft/bundle.go",
		old:    `Commit: m.Commit, Cancelled: m.Index,`,
		broken: `Commit: m.Commit,`,
	},
	{
		name: "bundle-commits-beyond-the-match", pitfall: "R1", file: "raft/bundle.go",
		old:    `Commit: m.Commit, Cancelled: m.Index,`,
		broken: `Commit: r.RaftLog.committed, Cancelled: m.Index,`,
	},
	{
		name: "bundle-holds-from-the-last-tick", pitfall: "R11", file: "kv/raftstore/machine/bundles.go",
		old: `	p.setTime(bs.now)
	response, ok`,
		broken: `	response, ok`,
	},
	{
		name: "pair-lease-holds-no-vote", pitfall: "R17", file: "kv/raftstore/machine/pair_lease.go",
		old:    `p.node.ExtendHold(uint64(c.Until()))`,
		broken: `p.node.ExtendHold(0)`,
	},
	{
		name: "pair-lease-without-a-duration", pitfall: "R17", file: "kv/raftstore/machine/pairlease/extension.go",
		old:    `return min(f.limit, f.lease.until())`,
		broken: `return f.lease.until()`,
	},
	{
		name: "pair-lease-renewed-after-a-gap", pitfall: "R17", file: "kv/raftstore/machine/pairlease/grantor.go",
		old:    `h == nil || h.hasExpired(now) ||`,
		broken: `h == nil ||`,
		also: &bug{
			file:   "kv/raftstore/machine/pairlease/requester.go",
			old:    `(!needed || now >= l.until())`,
			broken: `!needed`,
			also: &bug{
				file:   "kv/raftstore/machine/pairlease/grantor.go",
				old:    "case h.hasExpired(now):\n\t\t\tg.end(to)",
				broken: "case h.hasExpired(now):\n\t\t\tg.changed = to.StoreID > 0",
			},
		},
	},
	{
		name: "pair-lease-of-any-generation", pitfall: "R17", file: "kv/raftstore/machine/pairlease/requester.go",
		old:    `l.ended || l.generation != grant.Generation`,
		broken: `l.ended`,
	},
	{
		name: "pair-lease-from-the-grant", pitfall: "R17", file: "kv/raftstore/machine/bundles.go",
		old:    `	lease := bs.leases.accept(`,
		broken: "\tbundle.Grant.SentAt = uint64(bs.now)\n\tlease := bs.leases.accept(",
	},
	{
		name: "pair-lease-kept-through-transfer", pitfall: "R17", file: "kv/raftstore/machine/pair_lease.go",
		old:    `next.LeaseEnd == 0 && p.leading.extension != nil`,
		broken: `!next.IsLeader && p.leading.extension != nil`,
	},
	{
		name: "pair-lease-longer-than-its-grant", pitfall: "R17", file: "kv/raftstore/machine/pairlease/requester.go",
		old:    `sentAt + min(boottime.Instant(grant.Hold), maxLease)`,
		broken: `sentAt + 2*min(boottime.Instant(grant.Hold), maxLease)`,
	},
	{
		name: "pair-lease-repeats-a-generation-after-a-restart", pitfall: "R17", file: "kv/raftstore/machine/pairlease/grantor.go",
		old:    `generation: g.cfg.uniqueID(g.generations)`,
		broken: `generation: g.generations`,
	},
	{
		name: "pair-lease-kept-through-a-reload", pitfall: "R17", file: "kv/raftstore/machine/op_reload.go",
		old:    `m.leases.endHolds()`,
		broken: `_ = old`,
	},
	{
		name: "pair-lease-of-a-minority", pitfall: "R17", file: "kv/raftstore/machine/pairlease/extension.go",
		old:    `held > 0 && held >= e.needed`,
		broken: `held > 0`,
	},
	{
		name: "pair-lease-counts-a-learner", pitfall: "R17", file: "raft/extension.go",
		old:    ` && voters.Contains(h.From)`,
		broken: ``,
	},
	{
		// A leader proposes at once to leave a joint configuration, and that suspends its lease. The edit in also
		// removes this suspension. It is harmless by itself, and lets the bug take effect.
		name: "pair-lease-counts-one-half-of-a-joint-configuration", pitfall: "R14, R17", file: "raft/extension.go",
		old:    `!r.conf.Joint() && `,
		broken: ``,
		also: &bug{
			file:   "raft/vote_hold.go",
			old:    `!r.confChangePending() && r.isVoter()`,
			broken: `(!r.confChangePending() || r.conf.Joint()) && r.isVoter()`,
		},
	},
	{
		name: "pair-lease-from-before-a-cancelled-transfer", pitfall: "R6, R17", file: "raft/extension.go",
		old:    ` && h.Round > r.transfer.cancelRound`,
		broken: ``,
	},
	{
		name: "pair-lease-released-by-a-later-term", pitfall: "R17", file: "kv/raftstore/machine/pair_lease.go",
		old:    ` && (p.node.Raft.Lead != raft.None || p.node.Raft.Vote != raft.None)`,
		broken: ``,
	},
	{
		name: "pair-lease-never-released", pitfall: "R17", file: "kv/raftstore/machine/pairlease/requester.go",
		old:    `r.sessions++`,
		broken: `r.sessions = 0`,
	},
}
