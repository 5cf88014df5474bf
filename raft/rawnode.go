package raft

import (
	"fmt"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft/confchange"
)

// RawNode is the API of a node. It is not safe for concurrent use.
type RawNode struct {
	Raft     *Raft
	reported reported
}

// NewRawNode returns a node that continues with the state in Storage. It returns an error if the
// configuration or the persisted state is invalid.
func NewRawNode(c *Config) (*RawNode, error) {
	r, err := openRaft(c)
	if err != nil {
		return nil, err
	}
	rn := &RawNode{Raft: r}
	rn.reported.soft = r.softState()
	rn.reported.hard = r.hardState()
	return rn, nil
}

// Tick advances the node's time by one tick.
func (rn *RawNode) Tick() {
	rn.Raft.tick()
}

// Campaign starts an election without waiting for the election timeout. It has no effect on a leader, on a
// node that must not become leader, and while the node holds its vote for a leader.
func (rn *RawNode) Campaign() error {
	return rn.Raft.Step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgHup})
}

// Propose appends data to the log. If it returns nil, the entry is at the last index, and may still be lost.
// ErrProposalDropped means that nothing was appended.
func (rn *RawNode) Propose(data []byte) error {
	ent := eraftpb.Entry{Data: data}
	return rn.Raft.Step(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgPropose, From: rn.Raft.id,
		Entries: []*eraftpb.Entry{&ent},
	})
}

// ProposeConfChange appends a change of one member to the log. In addition to ErrProposalDropped, it may
// return ErrConfChangePending, ErrRemoveLeaderOfTwo, or an error of package confchange.
func (rn *RawNode) ProposeConfChange(cc eraftpb.ConfChange) error {
	data, err := cc.Marshal()
	if err != nil {
		return err
	}
	return rn.proposeChange(confchange.FromV1(cc), eraftpb.Entry{EntryType: eraftpb.EntryType_EntryConfChange, Data: data})
}

// ProposeConfChangeV2 appends a membership change to the log. It may change one member, enter a joint
// configuration, or leave one; package confchange defines which. The errors are those of ProposeConfChange.
//
// Unless the transition is Explicit, the group leaves the joint configuration automatically: the leader
// appends an EntryConfChangeV2 without data as soon as possible. No proposal belongs to this entry.
func (rn *RawNode) ProposeConfChangeV2(cc eraftpb.ConfChangeV2) error {
	data, err := cc.Marshal()
	if err != nil {
		return err
	}
	return rn.proposeChange(cc, eraftpb.Entry{EntryType: eraftpb.EntryType_EntryConfChangeV2, Data: data})
}

func (rn *RawNode) proposeChange(cc eraftpb.ConfChangeV2, ent eraftpb.Entry) error {
	if rn.Raft.State == StateLeader {
		if err := rn.Raft.checkConfChange(cc); err != nil {
			return err
		}
	}
	return rn.Raft.Step(eraftpb.Message{
		MsgType: eraftpb.MessageType_MsgPropose, From: rn.Raft.id,
		Entries: []*eraftpb.Entry{&ent},
	})
}

// ApplyConfChange puts a committed membership change into effect, and returns the resulting configuration.
// Call it when the change is applied, before Applied reports the index. A change that has become illegal, or
// that names no node, has no effect. A caller that rejects a committed change need not call it.
func (rn *RawNode) ApplyConfChange(cc eraftpb.ConfChange) *eraftpb.ConfState {
	return rn.Raft.applyConfChange(confchange.FromV1(cc))
}

// ApplyConfChangeV2 is ApplyConfChange for the content of an EntryConfChangeV2. A caller that rejects a
// committed change must not pass an empty change instead, because an empty change leaves a joint
// configuration.
func (rn *RawNode) ApplyConfChangeV2(cc eraftpb.ConfChangeV2) *eraftpb.ConfState {
	return rn.Raft.applyConfChange(cc)
}

// TakeUnapplied returns all entries that the state machine has not applied, committed or not. They include
// entries that an earlier Ready has returned and Applied has not reported. The owner must apply them and call
// Applied. From then on they count as committed.
//
// This is the first step in the recovery of a group that has permanently lost its majority; ForceConf is the
// last. TakeUnapplied returns false, and has no effect, while a part of the log or a snapshot is not durable.
func (rn *RawNode) TakeUnapplied() ([]eraftpb.Entry, bool) {
	l := rn.Raft.RaftLog
	if l.pendingSnapshot != nil || l.stabled < l.LastIndex() {
		return nil, false
	}
	l.inProgress.apply = l.LastIndex()
	return l.slice(l.applied+1, l.LastIndex()+1), true
}

// ForceConf replaces the members without the agreement of a majority. It is the last step in the recovery of
// a group that has permanently lost its majority. The caller must persist the configuration first, and must
// guarantee that no majority of the former members ever runs again. Otherwise two leaders could commit
// different entries.
func (rn *RawNode) ForceConf(cs *eraftpb.ConfState) error {
	conf, err := confchange.Restore(cs)
	if err != nil {
		return err
	}
	r := rn.Raft
	r.becomeFollower(r.Term, None)
	r.hold.until = 0
	r.selfRemoved.confirmed = false
	r.setConf(conf)
	return nil
}

// Dismissed reports whether this node was removed and the remaining members know it. Only then may its owner
// destroy it: before that, a member might wait for its vote forever (R4). A node that has restarted since its
// removal may never learn this from the group. Then its owner must find out in another way that the group has
// continued without it.
func (rn *RawNode) Dismissed() bool { return rn.Raft.dismissed() }

// StopCampaigning records that this node was removed, and ends its campaigns. The owner has learned of the
// removal from a member that has applied it. The node could no longer win an election, but would take votes
// from the other candidates, because some members do not know of the removal yet. The node still votes,
// because these members may need its vote (R4).
func (rn *RawNode) StopCampaigning() { rn.Raft.selfRemoved.confirmed = true }

// ChangesKnown reports whether this node leads and a majority of the members knows every membership change
// that the leader has applied. Only then may the owner tell a removed member to shut down (R4).
func (rn *RawNode) ChangesKnown() bool {
	r := rn.Raft
	return r.State == StateLeader && !r.confChangePending() &&
		r.conf.Voters.Committed((*reportedCommits)(r)) >= r.PendingConfIndex
}

// ChangeHeld reports whether this node leads and has not announced the commit of a membership change yet,
// because the commit is not durable on this node. The change may already be in effect. The leader rejects the
// next change until it has announced this one.
func (rn *RawNode) ChangeHeld() bool { return rn.Raft.leaderState.withheld.first > 0 }

// Step handles a message from another node. ErrStepLocalMsg and ErrStepPeerNotFound mean that the message was
// ignored.
func (rn *RawNode) Step(m eraftpb.Message) error {
	switch m.MsgType {
	case eraftpb.MessageType_MsgHup, eraftpb.MessageType_MsgBeat, eraftpb.MessageType_MsgUnreachable,
		eraftpb.MessageType_MsgSnapStatus, eraftpb.MessageType_MsgCheckQuorum:
		return ErrStepLocalMsg
	case eraftpb.MessageType_MsgAppendResponse, eraftpb.MessageType_MsgHeartbeatResponse,
		eraftpb.MessageType_MsgRequestVoteResponse, eraftpb.MessageType_MsgRequestPreVoteResponse:
		if rn.Raft.Prs[m.From] == nil {
			return ErrStepPeerNotFound
		}
	}
	return rn.Raft.Step(m)
}

// TransferLeader starts a transfer of the leadership to a voter. A follower forwards the request to the
// leader. The leader drops proposals until the transfer succeeds or an election timeout has passed. A
// transfer to the leader itself cancels the current one.
//
// The leader starts no transfer while a membership change is pending, or if the transferee reports a stall or
// could not remain leader: a learner, or a voter that the joint configuration removes. Such a request still
// cancels a current transfer to another member.
func (rn *RawNode) TransferLeader(transferee uint64) {
	rn.step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgTransferLeader, From: transferee})
}

// ReportUnreachable reports that a message to node id could not be sent.
func (rn *RawNode) ReportUnreachable(id uint64) {
	rn.step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgUnreachable, From: id})
}

// ReportSnapshot reports whether the snapshot to node id has arrived. The owner must call it for every
// MsgSnapshot. Otherwise the follower receives no entries until it acknowledges the snapshot, or has been
// silent for an election timeout.
func (rn *RawNode) ReportSnapshot(id uint64, ok bool) {
	rn.step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgSnapStatus, From: id, Reject: !ok})
}

// RequestSnapshot requests a snapshot from the leader, to replace an applied state that is damaged. It
// reports whether it has sent the request; without a leader, for example, it cannot. Repeat the call until
// the snapshot arrives, because messages are lost and leaders change. snapshot.go describes how to install
// the snapshot.
func (rn *RawNode) RequestSnapshot() bool { return rn.Raft.requestSnapshot() }

// ReadIndex requests the index up to which the state machine must have applied the log before a read that
// arrives now may be served. Ready.ReadStates returns the answer with the same ctx. A follower or learner
// forwards the request to its leader. The ctx must be unique, even across restarts of this node. Otherwise
// the leader's late answer to an earlier read could answer this one (R9).
//
// There may be no answer: without a leader, when the leader changes, when a message is lost, or when too many
// reads wait. Then repeat the call with a new ctx.
func (rn *RawNode) ReadIndex(ctx []byte) {
	rn.step(eraftpb.Message{MsgType: eraftpb.MessageType_MsgReadIndex, Context: ctx})
}

// step handles an input that no node rejects.
func (rn *RawNode) step(m eraftpb.Message) {
	if err := rn.Raft.Step(m); err != nil {
		panic(fmt.Sprintf("raft: node %d rejected its own %s: %v", rn.Raft.id, m.MsgType, err))
	}
}

// HeartbeatRound returns the number of the last heartbeat round that this leader has started in its term. It
// returns 0 if there is none, or if the node does not lead. Each broadcast of heartbeats increases it by one.
func (rn *RawNode) HeartbeatRound() uint64 {
	if rn.Raft.State != StateLeader {
		return 0
	}
	return rn.Raft.reads.round
}

// QuorumRound returns the last heartbeat round of this term that a quorum, including this node, has
// acknowledged. No other leader can be elected within an election timeout of the start of that round, so a
// lease may last that long. The owner must end the lease as soon as the result no longer permits it.
//
// The result 0 means that there is no lease (R11): while a membership change is pending, while a
// MsgTimeoutNow is valid, and after that until a quorum has acknowledged a newer round.
func (rn *RawNode) QuorumRound() uint64 {
	return rn.Raft.leaseRound()
}

// EntriesAvailable reports that Storage has loaded the entries for which it returned
// ErrLogTemporarilyUnavailable.
func (rn *RawNode) EntriesAvailable() { rn.Raft.resume() }

// SnapshotAvailable reports that Storage has the snapshot for which it returned
// ErrSnapshotTemporarilyUnavailable.
func (rn *RawNode) SnapshotAvailable() { rn.Raft.resume() }

// resume sends to the followers that were waiting for Storage.
func (r *Raft) resume() {
	if r.State != StateLeader {
		return
	}
	for _, id := range r.peers {
		pr := r.Prs[id]
		if pr.loading {
			pr.loading = false
			r.sendAppend(id)
		}
		r.sendRequested(id, pr)
	}
}
