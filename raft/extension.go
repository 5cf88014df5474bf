package raft

// A process with thousands of groups can renew all their leases with one message to each other process. The
// followers then hold their votes for longer than their last heartbeats demand, and the leaders rely on that.
// The owners agree on these times themselves (R17). This file has what they need from a node.

// ExtendHold makes the node hold its vote at least until the clock of SetTime reaches until. A transfer of
// the leadership releases the vote as usual.
func (rn *RawNode) ExtendHold(until uint64) {
	if h := &rn.Raft.hold; h.byClock {
		h.until = max(h.until, until)
	}
}

// ReportLeaderAlive informs a follower that its leader was alive a number of ticks ago. The election timeout
// counts from then, unless the follower has heard from the leader since.
func (rn *RawNode) ReportLeaderAlive(ticksAgo uint64) {
	if r := rn.Raft; r.State == StateFollower {
		r.clock.electionElapsed = int(min(uint64(r.clock.electionElapsed), ticksAgo))
	}
}

// AdvanceHeartbeat adds ticks that a leader has skipped to the time since its last heartbeat.
func (rn *RawNode) AdvanceHeartbeat(ticks int) {
	if r := rn.Raft; r.State == StateLeader {
		r.clock.heartbeatElapsed += ticks
	}
}

// LeaseQuorum returns the number of other voters that must hold their votes for this leader's lease, and
// reports whether the sender of a response counts among them. The answer is valid until LeaseEnd returns 0.
//
// No voter counts in a joint configuration. A response does not count either if its heartbeat was sent before
// the leader cancelled a transfer. That holds even if the voter has answered a later heartbeat, because it
// may have restarted between the two.
func (rn *RawNode) LeaseQuorum(h HeartbeatResponse) (needed int, counts bool) {
	r := rn.Raft
	voters := r.conf.Voters[0]
	counts = !r.conf.Joint() && voters.Contains(h.From) && h.Round > r.transfer.cancelRound
	return len(voters) / 2, counts
}
