package machine

import "github.com/pingcap/kvproto/pkg/raft_serverpb"

// A vote hold is the time for which a peer votes for no other candidate than its leader. The leader's lease
// depends on it (R11; package raft measures it). A peer must keep the hold that it has reported to its
// leader, even after a restart with other settings.
//
// check  At a start, the shell reads the longest hold that earlier starts may have reported
//        (Config.FormerHold), and no peer votes for that long. If the hold of this start is longer, the shell
//        durably stores it before the store starts.
// after  Once the former holds have expired, the hold of this start replaces a longer stored one.

// NoteVoteHold durably stores this as the longest time for which the store's peers hold their votes.
type NoteVoteHold struct{ Hold Instant }

func (NoteVoteHold) JobRegion() uint64 { return 0 }

// VoteHold returns how long a peer votes for no other candidate after a message from its leader. A store with
// leases disabled does not hold its votes for the leases of other stores either.
func (c *Config) VoteHold() Instant {
	if c.LeaseDuration == 0 {
		return 0
	}
	return c.FullHold()
}

// FullHold returns VoteHold for a store with leases: an election timeout without one tick, because the first
// tick may follow at once.
func (c *Config) FullHold() Instant { return Instant(c.ElectionTicks-1) * c.TickInterval }

// heldBefore returns the time until which a new raft node must not vote. Its predecessor, in an earlier start
// of the store or before the peer was loaded again, may have promised its vote to a leader whose lease still
// depends on it. The new node does not know that leader, so it waits for the longest possible hold.
func (r *round) heldBefore() Instant {
	return max(r.cfg.HeldUntil, r.now+r.cfg.VoteHold())
}

// heldAfter is heldBefore for a peer whose predecessor has left this state, which is nil if there was none.
func (r *round) heldAfter(state *raft_serverpb.RaftLocalState) Instant {
	if state == nil {
		return r.cfg.HeldUntil
	}
	return r.heldBefore()
}

// replaceStoredHold replaces the stored hold once no leader relies on the former ones.
func (r *round) replaceStoredHold() {
	if r.cfg.FormerHold > r.cfg.VoteHold() && r.now >= r.cfg.HeldUntil {
		r.cfg.FormerHold = 0
		r.run(NoteVoteHold{r.cfg.VoteHold()})
	}
}
