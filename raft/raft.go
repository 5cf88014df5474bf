package raft

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/raft/confchange"
)

// StateType is the role of a node.
type StateType uint8

const (
	// StateFollower follows a leader, or waits for one.
	StateFollower StateType = iota
	// StateCandidate requests votes for its term.
	StateCandidate
	// StateLeader has won the votes of a quorum for its term.
	StateLeader
	// StatePreCandidate asks the voters whether they would vote for it in the next term.
	StatePreCandidate
)

func (s StateType) String() string {
	return [...]string{"StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"}[s]
}

// Raft is the state of one node. Other packages use it through RawNode.
type Raft struct {
	id  uint64
	cfg Config

	Term uint64
	Vote uint64

	RaftLog *RaftLog

	// Prs has a Progress for every member. Unless this node leads, only the keys of the map are meaningful.
	Prs map[uint64]*Progress
	// conf is the current configuration, and peers its members in sorted order. Loops use peers, because
	// output must never depend on the order of a map.
	conf  confchange.Config
	peers []uint64

	State StateType
	Lead  uint64
	votes map[uint64]bool

	// msgs may be sent at once, afterPersist only after the state of the next Ready is durable.
	msgs         []eraftpb.Message
	afterPersist []eraftpb.Message

	clock clock
	hold  voteHold
	stall Stall

	// leadTransferee is the node to which the leader is transferring its leadership.
	leadTransferee uint64
	transfer       transfer
	// requestedSnapshot is the minimum index of the snapshot that this follower requested; 0 for none.
	requestedSnapshot uint64

	// PendingConfIndex is the last index that may contain an unapplied membership change. Until it is
	// applied, the leader rejects new changes (R3: one membership change at a time).
	PendingConfIndex uint64
	selfRemoved      selfRemoval
	leaderState      leaderState
	reads            readIndexes

	// syncStorage adapts a node without Config.AsyncStorage (tinykv.go). Otherwise it is nil, and its methods
	// do nothing.
	syncStorage *syncStorage
}

// leaderState is the state that only a leader has, in addition to Prs. It is reset when the leader steps
// down.
type leaderState struct {
	// uncommittedSize is the total size of this term's uncommitted proposals.
	uncommittedSize uint64
	// withheld are the committed membership changes whose commit the leader has not announced yet, and removal
	// the removed members to which it has not announced their removal yet.
	withheld withheldChanges
	removal  removal
	// announceUnapplied is the index up to which the leader may announce commits before it has applied them.
	announceUnapplied uint64
	shared            sharedEntries
	stallHandover     stallHandover
}

// clock counts ticks.
type clock struct {
	random source
	// electionTimeout is drawn again whenever the role or the term changes.
	electionTimeout  int
	electionElapsed  int
	heartbeatElapsed int
}

func openRaft(c *Config) (*Raft, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	hard, conf, err := c.Storage.InitialState()
	if err != nil {
		return nil, errors.Annotate(err, "raft: reading the initial state")
	}
	if len(c.peers) > 0 {
		conf = eraftpb.ConfState{Voters: c.peers}
	}
	members, err := confchange.Restore(&conf)
	if err != nil {
		return nil, errors.Annotate(err, "raft: reading the initial state")
	}
	log, err := openLog(c, hard)
	if err != nil {
		return nil, err
	}
	r := &Raft{id: c.ID, cfg: *c, Term: hard.Term, Vote: hard.Vote, RaftLog: log, Prs: map[uint64]*Progress{}}
	r.clock.random = newSource(c.Seed, c.ID)
	r.setConf(members)
	if log.applied > 0 && !members.Contains(r.id) {
		r.selfRemoved.removedAt = log.applied // removed before the restart; the others may still need its vote
	}
	r.becomeFollower(r.Term, None)
	r.hold.byClock = c.VoteHold > 0 || c.HeldUntil > 0 || c.MaxLease > 0
	// The log may contain committed changes that added voters. Then this node is no longer the only voter.
	if !r.conf.Voters.Singleton(r.id) || log.unappliedConfChange() {
		r.hold.until = c.HeldUntil
		if hard.Term > 0 || log.LastIndex() > 0 {
			r.hold.until = max(r.hold.until, uint64(c.VoteSilenceTicks))
		}
	}
	r.hold.durable = hard.Term
	r.hold.term, r.hold.previous = hard.Term, previousHold{term: hard.Term, until: r.hold.until}
	r.syncStorage = newSyncStorage(r)
	return r, nil
}

// openLog loads the log. The persisted commit index may be lower than the applied index, because it is
// written lazily. Then everything that is applied counts as committed.
func openLog(c *Config, hard eraftpb.HardState) (*RaftLog, error) {
	first, err := c.Storage.FirstIndex()
	if err != nil {
		return nil, errors.Annotate(err, "raft: reading the first index")
	}
	from := first - 1
	if c.Applied > 0 {
		from = c.Applied
	}
	log, err := loadLog(c.Storage, from)
	if err != nil {
		return nil, err
	}
	log.applied = max(log.applied, c.Applied)
	log.committed = max(log.applied, hard.Commit)
	log.inProgress.apply = log.applied
	log.cache.limit = c.MaxCachedBytes
	if log.committed > log.LastIndex() {
		return nil, &LostEntriesError{log.committed, log.LastIndex()}
	}
	return log, nil
}

// isVoter reports whether this node is a voter, in either half of a joint configuration.
func (r *Raft) isVoter() bool { return r.conf.Voters.Contains(r.id) }

// promotable reports whether the node may become leader: it is a voter, and its log is not waiting for a
// snapshot to be installed.
func (r *Raft) promotable() bool { return r.isVoter() && r.RaftLog.pendingSnapshot == nil }

// reset starts a new term, or a new role in the same term.
func (r *Raft) reset(term uint64) {
	if r.Term != term {
		r.Term = term
		r.Vote = None
		r.transfer = transfer{}
		r.requestedSnapshot = 0
	}
	r.Lead = None
	r.votes = nil
	r.leadTransferee = None
	r.transfer.sent = false
	r.leaderState = leaderState{}
	r.reads = readIndexes{answers: r.reads.answers}
	r.clock.electionElapsed, r.clock.heartbeatElapsed = 0, 0
	r.clock.electionTimeout = r.drawTimeout()
}

func (r *Raft) drawTimeout() int {
	return r.cfg.ElectionTick + r.clock.random.below(r.cfg.ElectionTick)
}

func (r *Raft) becomeFollower(term, lead uint64) {
	r.reset(term)
	r.State = StateFollower
	r.Lead = lead
}

// tick advances the node's time by one tick.
func (r *Raft) tick() { r.tickWith(r.sendHeartbeat) }

// tickWith is tick with a function that sends a heartbeat.
func (r *Raft) tickWith(sendHeartbeat func(to uint64)) {
	defer r.syncStorage.afterStep()
	if !r.hold.byClock {
		r.hold.now++
	}
	r.clock.electionElapsed++
	if r.State == StateLeader {
		r.tickLeader(sendHeartbeat)
		return
	}
	// The ticks may run faster than the clock that measures the vote hold. Then a later tick starts the
	// campaign.
	if r.clock.electionElapsed >= r.clock.electionTimeout && !r.holdsVote() {
		// electionElapsed is not reset: if the node cannot campaign now, it still has not heard from a
		// leader.
		r.clock.electionTimeout = r.clock.electionElapsed + r.drawTimeout()
		r.hup()
	}
}

// Step handles a message from this node itself or from another one.
func (r *Raft) Step(m eraftpb.Message) error {
	r.syncStorage.beforeStep(&m)
	defer r.syncStorage.afterStep()
	if m.MsgType == eraftpb.MessageType_MsgHup {
		r.hup()
		return nil
	}
	proceed := true
	switch {
	case m.Term > r.Term:
		proceed = r.handleHigherTerm(m)
	case m.Term != 0 && m.Term < r.Term:
		proceed = r.handleLowerTerm(m)
	}
	if !proceed {
		return nil
	}
	if m.MsgType == eraftpb.MessageType_MsgRequestVote || m.MsgType == eraftpb.MessageType_MsgRequestPreVote {
		r.handleVoteRequest(m)
		return nil
	}
	switch r.State {
	case StateLeader:
		return r.stepLeader(m)
	case StateFollower:
		return r.stepFollower(m)
	default:
		return r.stepCandidate(m)
	}
}

// handleHigherTerm adopts the term of a message from a later term, and reports whether the message itself
// must be handled too. It does not adopt the term of a pre-vote or of its grant, because no candidate has
// started that term yet, nor the term of a campaign that the node must ignore.
func (r *Raft) handleHigherTerm(m eraftpb.Message) bool {
	switch m.MsgType {
	case eraftpb.MessageType_MsgRequestPreVote:
		// A pre-vote asks about a later term and does not start it.
		if r.ignoresCampaign(m) {
			r.reportVote(&m, RefusedVoteHeld)
			return false
		}
	case eraftpb.MessageType_MsgRequestPreVoteResponse:
		// A grant has the term that the pre-vote asked about, a rejection the voter's own term.
		if m.Reject {
			r.adoptTerm(m.Term)
		}
	case eraftpb.MessageType_MsgRequestVote:
		if r.ignoresCampaign(m) {
			r.reportVote(&m, RefusedVoteHeld)
			return false
		}
		r.adoptTerm(m.Term)
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgSnapshot:
		r.becomeFollower(m.Term, m.From)
	default: // the node keeps holding its vote for the leader of the earlier term (R11: a lease depends on it)
		r.adoptTerm(m.Term)
	}
	return true
}

// adoptTerm enters a later term without a known leader. It does not restart the election timer (Raft 5.2).
// Otherwise a candidate with an outdated log, which campaigns again and again without a chance to win, would
// prevent a better candidate from campaigning.
func (r *Raft) adoptTerm(term uint64) {
	clock, led := r.clock, r.State == StateLeader
	r.becomeFollower(term, None)
	if !led { // a leader uses the timer to check its quorum
		r.clock.electionElapsed, r.clock.electionTimeout = clock.electionElapsed, clock.electionTimeout
	}
}

// handleLowerTerm handles a message from an earlier term. It answers a sender that claims to lead or requests
// votes, so that the sender learns the current term. With pre-vote and check-quorum, nodes ignore each
// other's campaigns. So without this answer, a node with a higher term than all others could neither follow a
// leader nor win an election (R5). The message itself is not handled, except that a rejected pre-vote may
// contain a higher commit index. The result is always false.
func (r *Raft) handleLowerTerm(m eraftpb.Message) bool {
	switch m.MsgType {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgHeartbeat, eraftpb.MessageType_MsgSnapshot:
		r.send(eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppendResponse, To: m.From})
	case eraftpb.MessageType_MsgRequestVote:
		r.reportVote(&m, RefusedOldTerm)
		r.send(eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestVoteResponse, To: m.From, Reject: true})
	case eraftpb.MessageType_MsgRequestPreVote:
		r.reportVote(&m, RefusedOldTerm)
		r.send(eraftpb.Message{MsgType: eraftpb.MessageType_MsgRequestPreVoteResponse, To: m.From, Reject: true})
	case eraftpb.MessageType_MsgRequestPreVoteResponse:
		if m.Reject {
			r.adoptCommit(&m)
		}
	}
	return false
}

// send queues a message, by default of the current term.
func (r *Raft) send(m eraftpb.Message) {
	if m.Term == 0 {
		m.Term = r.Term
	}
	if m.From == None {
		m.From = r.id
	}
	r.syncStorage.beforeSend(&m)
	if r.cfg.AsyncStorage && waitsForPersist(&m) {
		r.afterPersist = append(r.afterPersist, m)
		return
	}
	if r.msgs == nil && r.State == StateLeader {
		r.msgs = make([]eraftpb.Message, 0, len(r.peers)) // mostly one to each follower
	}
	r.msgs = append(r.msgs, m)
}

// waitsForPersist reports whether a message must not be sent before the node's current state is durable. That
// includes a request for votes. Its answer may arrive after a crash, and is valid only for the term, the vote
// and the log that the node had when it sent the request (R15). A rejection does not depend on durable state.
func waitsForPersist(m *eraftpb.Message) bool {
	switch m.MsgType {
	case eraftpb.MessageType_MsgAppendResponse,
		eraftpb.MessageType_MsgRequestVote,
		eraftpb.MessageType_MsgRequestVoteResponse,
		eraftpb.MessageType_MsgRequestPreVoteResponse:
		return !m.Reject
	}
	return false
}

func (r *Raft) hardState() eraftpb.HardState {
	return eraftpb.HardState{Term: r.Term, Vote: r.Vote, Commit: r.RaftLog.committed}
}

func (r *Raft) softState() SoftState {
	return SoftState{Lead: r.Lead, RaftState: r.State}
}

// persisted records that a Ready is durable. From now on the node counts its own vote and its own entries in
// it.
func (r *Raft) persisted(w write) {
	r.RaftLog.persisted(w)
	r.hold.durable = max(r.hold.durable, w.term)
	switch {
	case r.State == StateCandidate && w.term == r.Term && w.vote == r.id:
		r.countVote(r.id, true)
	case r.State == StateLeader:
		r.announceWithheld()
		if pr := r.Prs[r.id]; pr != nil && pr.maybeUpdate(r.RaftLog.stabled) {
			r.advanceCommit()
		}
		r.leaveJoint()
	}
}
