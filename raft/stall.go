package raft

import "github.com/pingcap/kvproto/pkg/eraftpb"

// A leader sends heartbeats without using its disk or its state machine. If one of these hangs, the leader
// keeps its quorum and remains leader, and its group accepts no writes until the hang ends. Therefore the
// owner of a node reports what hangs (SetStall), and the node reacts:
//
//   - It does not campaign, not even at its leader's request.
//   - It reports the stall in its answers to heartbeats, and no leader transfers the leadership to it.
//   - A leader first waits for an election timeout: the hang may end, and other members have time to report
//     theirs. Then it transfers the leadership to a member without a stall, if enough of the others can vote
//     for that member. If the transfer fails within an election timeout, or a pending membership change
//     forbids it, the leader steps down and asks the member to campaign.
//
// If too many members have a stall, another leader would be no better, and this one remains: it still serves
// reads.

// Stall is the work that hangs on a node: applying entries, or writing to disk.
type Stall uint8

const (
	// StallNone means that nothing hangs.
	StallNone Stall = iota
	// StallApply means that the state machine applies no entries. The node still votes and acknowledges
	// entries.
	StallApply
	// StallWrite means that nothing becomes durable: the node neither votes nor acknowledges entries.
	StallWrite
)

func (s Stall) String() string { return [...]string{"none", "apply", "write"}[s] }

// SetStall sets the work that hangs on this node. It is valid until the next call.
func (rn *RawNode) SetStall(s Stall) {
	rn.Raft.stall = s
	if s == StallNone {
		rn.Raft.leaderState.stallHandover = stallHandover{}
	}
}

// stallHandover records for how many ticks a leader with a stall has waited, and whether it has tried to
// transfer the leadership.
type stallHandover struct {
	ticks int
	tried bool
}

// reportStall adds the stall to the answer to a heartbeat. It uses the field for a candidate's priority. A
// node with a negative priority should not lead. Two kinds of nodes report StallApply although nothing hangs:
//
//   - A node that has just restarted cannot campaign at the leader's request yet. A transfer to it would
//     fail, and the leader would drop proposals for an election timeout.
//   - A node that has requested a snapshot has no valid state from which it could serve reads.
func (r *Raft) reportStall(m *eraftpb.Message) {
	stall := r.stall
	if r.hold.heldBeforeRestart(r.Term) || r.requestedSnapshot > 0 {
		stall = max(stall, StallApply)
	}
	m.Priority = -int64(stall)
}

// stallOf returns the stall that a member has reported.
func stallOf(m *eraftpb.Message) Stall {
	return Stall(max(0, min(-m.Priority, int64(StallWrite))))
}

// availableVoters implements quorum.Acked: 1 for each member that is active and can vote.
type availableVoters Raft

func (r *availableVoters) Acked(id uint64) uint64 {
	pr := r.Prs[id]
	if pr == nil || id != r.id && !pr.RecentActive || (*Raft)(r).stallAt(id) == StallWrite {
		return 0
	}
	return 1
}

// stallAt returns the stall of a member.
func (r *Raft) stallAt(id uint64) Stall {
	if id == r.id {
		return r.stall
	}
	return r.Prs[id].Stall
}

// stallSuccessor returns the member that can take over from a leader with a stall. It returns None if there
// is none, or if the others cannot elect it.
func (r *Raft) stallSuccessor() uint64 {
	to := r.successor(0)
	if to == None || !r.Prs[to].RecentActive || r.conf.Voters.Committed((*availableVoters)(r)) == 0 {
		return None
	}
	return to
}

// handOverStalled makes a leader with a stall transfer the leadership, or step down.
func (r *Raft) handOverStalled() {
	s := &r.leaderState.stallHandover
	if r.stall == StallNone || r.leadTransferee != None {
		return
	}
	if s.ticks++; s.ticks < r.cfg.ElectionTick {
		return
	}
	to := r.stallSuccessor()
	if to == None {
		return
	}
	if !s.tried {
		s.tried = true
		r.handleTransferLeader(to, r.Prs[to])
		if r.leadTransferee == to {
			return
		}
	}
	r.sendTimeoutNow(to)
	r.becomeFollower(r.Term, None)
}
