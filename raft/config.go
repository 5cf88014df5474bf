package raft

import "github.com/pingcap/errors"

// None is no node's ID.
const None uint64 = 0

// Config contains a node's identity, settings and limits. Sizes are in bytes, times in ticks. A limit of zero
// means no limit.
type Config struct {
	// ID identifies this node in its group. It must not be None, and must not be used again after the node
	// has been removed.
	ID uint64
	// peers are the initial members. Only tests set them; otherwise Storage returns the members.
	peers []uint64

	// ElectionTick is the minimum election timeout; each timeout is drawn from [ElectionTick,
	// 2*ElectionTick). It must be greater than HeartbeatTick.
	ElectionTick int
	// HeartbeatTick is the interval between a leader's heartbeats.
	HeartbeatTick int

	// Storage returns the persisted state and log.
	Storage Storage
	// Applied is the last index that the state machine has applied. Zero means the index before Storage's
	// first index.
	Applied uint64
	// Seed and ID determine the random election timeouts.
	Seed uint64
	// OnVote, unless nil, is called during Step for each request for a vote or a pre-vote, before a granted vote
	// is durable. It must not use the node.
	OnVote func(VoteReport)

	// AsyncStorage lets the node continue while the owner persists and applies earlier work, which the owner
	// reports with Persisted and Applied. Without it, the owner calls Advance after each Ready.
	AsyncStorage bool
	// PreVote makes a node ask the voters whether it could win before it raises its term. Otherwise a node
	// that was partitioned away returns with a higher term, and a working leader steps down.
	PreVote bool
	// CheckQuorum makes a leader step down when it has not heard from a quorum for an election timeout. It
	// also makes a node ignore campaigns for an election timeout after each message from its leader. Leases
	// require it.
	CheckQuorum bool
	// VoteSilenceTicks is how long a restarted node ignores campaigns. Before the restart it may have
	// acknowledged a heartbeat of a leader whose lease depends on its vote, and this was not persisted. Set it
	// to ElectionTick, but only for nodes that existed before the process started. It has no effect on a node
	// without persisted state and on the only voter of a group.
	VoteSilenceTicks int
	// VoteHold is how long a node votes for no other node after a message from its leader, measured by the
	// clock of SetTime. The node reports this time to the leader, whose own settings may differ. Leases by
	// LeaseEnd depend on it. At zero the node reports nothing. If HeldUntil and MaxLease are zero as well, it
	// holds its vote for ElectionTick ticks.
	VoteHold uint64
	// HeldUntil is the reading of the same clock until which a restarted node votes for no node: before the
	// restart it may have reported to a leader that it holds its vote. It has no effect on the only voter of a
	// group.
	HeldUntil uint64
	// MaxLease limits how long this node, as leader, relies on the votes that others hold for it. At zero it
	// has no leases by LeaseEnd.
	MaxLease uint64
	// LazyCommit makes a leader send a new commit index with the next append or heartbeat, and not in a
	// message of its own.
	LazyCommit bool
	// AnnounceApplied makes a leader apply an entry before it announces the entry's commit. Otherwise a
	// ReadIndex read on a follower could see a write that a later read, which the leader serves by its lease,
	// does not see yet.
	AnnounceApplied bool
	// CommitLag is how far the durable commit index may lag behind when entries are written. Within this
	// limit, a Ready with new entries has no HardState, unless the term, the vote or the members change. At
	// zero, the commit index is written with every change. A node that restarts with an old commit index
	// commits the same entries again, beginning after the applied index.
	CommitLag uint64

	// MaxSizePerMsg limits the entries of one append; a single larger entry is still sent.
	MaxSizePerMsg uint64
	// MaxCommittedSizePerReady limits CommittedEntries of one Ready; a single larger entry is still returned.
	MaxCommittedSizePerReady uint64
	// MaxUncommittedEntriesSize limits a leader's uncommitted proposals. The leader drops a proposal that would
	// exceed it, unless no other proposal is uncommitted.
	MaxUncommittedEntriesSize uint64
	// MaxInflightMsgs and MaxInflightBytes limit the appends to one follower that the follower has not
	// acknowledged.
	MaxInflightMsgs  int
	MaxInflightBytes uint64
	// MaxCachedBytes limits the entries that stay in memory for slow followers after they are applied,
	// committed and durable. At zero, entries stay in memory until Storage compacts them, even if no follower
	// needs them.
	MaxCachedBytes uint64
}

func (c *Config) validate() error {
	switch {
	case c.ID == None:
		return errors.New("raft: Config.ID must not be 0")
	case c.HeartbeatTick <= 0:
		return errors.Errorf("raft: Config.HeartbeatTick is %d, must be at least 1", c.HeartbeatTick)
	case c.ElectionTick <= c.HeartbeatTick:
		return errors.Errorf("raft: Config.ElectionTick is %d, must be greater than HeartbeatTick (%d)", c.ElectionTick,
			c.HeartbeatTick)
	case c.Storage == nil:
		return errors.New("raft: Config.Storage is missing")
	case c.MaxInflightMsgs < 0 || c.VoteSilenceTicks < 0:
		return errors.New("raft: Config.MaxInflightMsgs and Config.VoteSilenceTicks must not be negative")
	case c.VoteHold > 0 && !c.CheckQuorum:
		return errors.New("raft: Config.VoteHold requires Config.CheckQuorum: without it a node never holds its vote")
	}
	return nil
}
