package machine

import (
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/raft"
)

// A pair hold is the followers' side of a pair lease (pair_lease.go): the time for which they hold their
// votes for the leaders on another store. Each request of that store renews it.
//
// A hold that has expired is never renewed, because a follower may have voted meanwhile. The next request
// begins a new epoch instead, in which each region must first exchange a heartbeat. A restart begins new
// epochs too, and the hold that every new raft node keeps (op_vote_hold.go) outlasts the former ones. So
// nothing here needs the disk.

// spanTimeouts is the number of election timeouts for which a pair hold usually covers a follower after a
// heartbeat. It allows for one lost heartbeat. Without a limit, a leader that has silently disappeared from a
// living store would never be replaced.
const spanTimeouts = 3

// pairHolds is the state of a RaftMachine's grants.
type pairHolds struct {
	// byStore has the holds that requests may still renew. epochs counts all holds since the start.
	byStore map[uint64]*pairHold
	epochs  uint64
}

// pairHold is the hold of one epoch.
type pairHold struct {
	epoch, session uint64
	until, span    Instant
	// renewedAt is the machine's tick of the last request. ended is true if no request renews the hold again.
	renewedAt uint64
	ended     bool
}

// cover binds a peer's vote to a pair hold, at most until limit. The zero value binds nothing.
type cover struct {
	hold  *pairHold
	limit Instant
	// term is that of the leader for which the vote is held.
	term uint64
}

// hasPairLeases reports whether the settings let this store request and grant pair leases.
func (m *RaftMachine) hasPairLeases() bool { return m.cfg.ManyAwake > 0 && m.cfg.LeaseDuration > 0 }

func (m *RaftMachine) spanTicks() uint64  { return spanTimeouts * uint64(m.cfg.ElectionTicks) }
func (m *RaftMachine) usualSpan() Instant { return Instant(m.spanTicks()) * m.cfg.TickInterval }

// grantLease renews the hold for a store. It returns nil and no grant for a bundle without a request.
func (m *RaftMachine) grantLease(storeID uint64, request storemsg.LeaseRequest) (*pairHold, storemsg.LeaseGrant) {
	if request.Session == 0 || !m.hasPairLeases() {
		return nil, storemsg.LeaseGrant{}
	}
	h, span := m.holds.byStore[storeID], m.usualSpan()*Instant(m.timeoutsPerTick())
	if h == nil || h.hasExpired(m.now) || h.session != request.Session || h.span != span {
		m.endHold(storeID)
		m.holds.epochs++
		h = &pairHold{epoch: m.uniqueID(m.holds.epochs), session: request.Session, span: span}
		m.holds.byStore[storeID] = h
	}
	h.until, h.renewedAt = m.now+m.cfg.VoteHold(), m.ticks
	if m.rare.on {
		m.effects.RareGrants++
	} else {
		m.effects.Grants++
	}
	return h, storemsg.LeaseGrant{
		LeaseRequest: request, Epoch: h.epoch,
		Hold: raft.ReliableHold(uint64(m.cfg.VoteHold())), Span: raft.ReliableHold(uint64(span)),
	}
}

func (h *pairHold) hasExpired(now Instant) bool { return now >= h.until }

// endHold ends the epoch for a store. Its followers still hold their votes for the time that was granted.
func (m *RaftMachine) endHold(storeID uint64) {
	if h := m.holds.byStore[storeID]; h != nil {
		h.ended, m.tickAll = true, true
		delete(m.holds.byStore, storeID)
	}
}

// tickHolds ends the holds that have expired. When a store's requests have stopped for callAfter ticks, no
// follower may skip the tick, because its wake-up for the leader may be due (op_hibernate.go).
func (m *RaftMachine) tickHolds() {
	for storeID, h := range m.holds.byStore { // order-free: each hold ends by itself
		switch {
		case h.hasExpired(m.now):
			m.endHold(storeID)
		case m.ticks-h.renewedAt == m.callAfter():
			m.tickAll = true
		}
	}
}

// endAllHolds precedes the replacement of a peer's raft node, which forgets its promises as in a restart.
func (m *RaftMachine) endAllHolds() {
	for storeID := range m.holds.byStore { // order-free: each hold ends by itself
		m.endHold(storeID)
	}
}

// setTime passes the round's time to a peer's raft node, together with the hold of the peer's cover. Nothing
// else may advance the node's clock, or the node could vote while a pair lease relies on it.
//
// A later term alone does not release the vote, because a campaign may fail. A later leader does: a majority
// has voted for it, so the former leader's lease is over. The peer's own vote in a later term releases it
// too: only a transfer permits that vote, and the transfer has deleted the leader's extension.
func (m *RaftMachine) setTime(p *peer) {
	p.node.SetTime(uint64(m.now))
	switch c := &p.contact.cover; {
	case c.hold == nil:
	case p.term() > c.term && (p.node.Raft.Lead != raft.None || p.node.Raft.Vote != raft.None):
		*c = cover{}
	default:
		p.node.ExtendHold(uint64(min(c.limit, c.hold.until)))
	}
}

// followsByPair reports whether a pair hold covers a follower, so that the last pair lease request from its
// leader's store counts as a heartbeat of that leader.
func (p *peer) followsByPair() bool {
	c := &p.contact.cover
	return c.hold != nil && c.hold.until <= c.limit && c.term == p.term() && p.node.Raft.Lead != raft.None
}

// leaderSilence returns the ticks since a follower has heard from its leader, or of it through a pair hold.
func (m *RaftMachine) leaderSilence(p *peer) uint64 {
	silent := p.ticks - p.contact.leaderSeenAt
	if p.followsByPair() {
		return min(silent, m.ticks-p.contact.cover.hold.renewedAt)
	}
	return silent
}
