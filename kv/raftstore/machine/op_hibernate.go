package machine

import (
	"encoding/binary"
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// A region without work hibernates: its peers receive no ticks and send no heartbeats. Each tick processes
// only the peers that are awake, so idle regions cost almost nothing.
//
// check    The leader has had no work for HibernateTicks. The leader and, as far as it knows, all members
//          have the same log, committed and applied to its end. No read, change, transfer, snapshot or report
//          is in progress (isIdle).
// propose  After the start of a heartbeat round the leader sends a request to every peer, learners included.
//          A peer that follows this leader, has the same log and is idle too, agrees and hibernates at once.
// apply    When all have agreed, and no other heartbeat round has begun since, the leader hibernates. If a
//          peer does not answer, the next heartbeat wakes the others.
// after    Any work for a peer wakes it (markDirty): a raft message, a proposal, a read, or mail from an
//          administrator or another machine. A leader that wakes starts a heartbeat round, which wakes the
//          others. A follower that wakes for another reason sends its leader a wake-up.
//
// Safety does not depend on hibernation. Leases, and the held votes behind them, depend on time and not on
// ticks: they expire as usual, and the next read asks a quorum. Without ticks a follower only keeps its
// leader for longer. CheckQuorum counts a leader's own ticks, so a leader that wakes has a whole election
// timeout to hear from a majority.
//
// Liveness does depend on it (S21). A peer must not hibernate when the peer that should wake it is gone.
// These are the cases:
//
//   - The leader fails. Its store becomes silent, which the StoreMachine detects for all regions at once
//     (liveness.go). Every region led from that store wakes, and so does every leader with a peer there. The
//     ticks that passed during hibernation count (raft's AdvanceClock), also for a follower that something
//     else has woken since its leader's last message. So the first voter campaigns at once
//     (campaign_order.go), and the others vote as soon as their stores detect the same silence.
//   - The store restarts so fast that it is never silent. Its messages contain its boot ID, and a new boot ID
//     has the same effect as a silence.
//   - The store itself was paused. The other stores considered it dead and may have elected new leaders, and
//     the messages about this may have been lost. At its next tick the store wakes all of its hibernating
//     leaders.
//   - A request to hibernate arrives late, after the sender has restarted or has become silent. It counts
//     only if it contains the boot ID that is known to be alive.
//   - A follower wakes alone, or never hibernated. If it hears nothing from its leader for a good part of an
//     election timeout (callAfter), it sends the leader a wake-up, and repeats this while it knows a leader.
//     Otherwise it would campaign, and disturb a leader that only hibernates.
//   - A wake-up is lost. A leader stays awake and sends heartbeats until all have agreed to hibernate again,
//     and a follower repeats its wake-up.
//   - The disk of a store becomes full, or has room again. Its peers wake and report this to their leaders,
//     which accept or reject writes accordingly.
//   - A follower is removed, and the message about it is lost. In each report interval the follower asks
//     whether it still belongs to the region (op_stale.go).
//   - An unknown case. Every hibernating peer wakes after maxSleptReports report intervals.
//
// Hibernating leaders still report to the scheduler. For this, a small part of the regions is processed at a
// time.

// hibernator decides when regions hibernate, and wakes them when no message would. Its state is in
// peer.hibernation.
type hibernator struct {
	*round
	stores  *neighbours
	peers   *roster
	logs    *compactor
	members *membership

	// tickedAt is the time of the last tick.
	tickedAt Instant
}

// hibernation is a peer's hibernation state.
type hibernation struct {
	// asleep: the peer receives no ticks. listed: it is in the list of peers that receive ticks.
	asleep, listed bool
	// since is the machine's tick at which the peer began to hibernate, and sleptReports the number of report
	// intervals since then.
	since        uint64
	sleptReports int
	// slept is the length of the last hibernation in ticks, until the peer hears from a leader or counts these
	// ticks towards its election timeout.
	slept uint64
	// busyAt is the peer's own tick at which it last had work.
	busyAt uint64
	// askPeers: a heartbeat round has just begun, and the requests may follow it. requestRound is the round
	// after which they were sent, and agreed are the peers that have agreed.
	askPeers     bool
	requestRound uint64
	agreed       []uint64
	// request is the leader's request to hibernate, until it is answered.
	request *raft_serverpb.RaftMessage
	// callLeader: the leader may be hibernating and must be woken.
	callLeader bool
}

// maxSleptReports is the number of report intervals after which a hibernating peer wakes without any other
// reason.
const maxSleptReports = 10

// hibernateTerms are the sender's boot ID and the values that must be equal on both sides before they
// hibernate.
type hibernateTerms struct{ term, last, round, bootID uint64 }

func (t hibernateTerms) encode() []byte {
	b := make([]byte, 0, 32)
	for _, n := range []uint64{t.term, t.last, t.round, t.bootID} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

func decodeHibernateTerms(b []byte) (t hibernateTerms, ok bool) {
	if len(b) != 32 {
		return t, false
	}
	return hibernateTerms{
		binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:]),
		binary.BigEndian.Uint64(b[24:]),
	}, true
}

// bootID identifies this start of the store. With high probability, no other start of any store has the same
// ID. It is never 0.
func (c *Config) bootID() uint64 { return c.Seed | 1<<63 }

// isIdle reports whether a peer has no work, and may hibernate if all others of its region agree.
func (p *peer) isIdle() bool {
	if p.ending || p.removed || !p.initialized() || p.applied.Index != p.log.last.Index ||
		p.persist.given != p.persist.done || p.log.wanted.asked {
		return false
	}
	return !p.isBusy() && p.node.Settled()
}

// considerHibernation runs after a peer's tick. began is true if the tick has started a heartbeat round.
func (hb *hibernator) considerHibernation(p *peer, began bool) {
	s := &p.hibernation
	switch lead := p.node.Raft.Lead; {
	case hb.cfg.HibernateTicks == 0:
	case p.isLeader():
		s.askPeers = began && p.ticks-s.busyAt >= uint64(hb.cfg.HibernateTicks) && !hb.logs.mustCompact(p)
	case lead != raft.None:
		silent := p.members.silence(lead, s.busyAt, p.ticks)
		if p.followsByPair() {
			silent = min(silent, p.node.SilentTicks())
		}
		s.callLeader = silent > 0 && silent%hb.cfg.callAfter() == 0
	}
}

// callAfter returns the ticks of silence after which a follower sends its leader a wake-up. They are more
// than those between two heartbeats, and less than an election timeout.
func (c *Config) callAfter() uint64 {
	return uint64(max(c.ElectionTicks/2, c.HeartbeatTicks+1))
}

// finishHibernate runs at the end of a round, and performs the steps that the round has requested. Only then
// is it certain that the peer has nothing else to send.
func (hb *hibernator) finishHibernate(p *peer) {
	s := &p.hibernation
	if s.askPeers {
		s.askPeers = false
		hb.requestHibernate(p)
	}
	if len(s.agreed) > 0 {
		hb.hibernateIfAgreed(p)
	}
	if s.request != nil {
		hb.answerHibernate(p, s.request)
		s.request = nil
	}
	if s.callLeader {
		s.callLeader = false
		if lead := p.leader(); lead != nil && !p.isLeader() {
			hb.send(hb.extra(p, lead, raft_serverpb.ExtraMessageType_MsgRegionWakeUp))
		}
	}
}

func (hb *hibernator) extra(p *peer, to *metapb.Peer, kind raft_serverpb.ExtraMessageType) *raft_serverpb.RaftMessage {
	msg := p.messageTo(hb.cfg.StoreID, to)
	msg.ExtraMsg = &raft_serverpb.ExtraMessage{Type: kind}
	return msg
}

func (hb *hibernator) requestHibernate(p *peer) {
	if !p.isLeader() || !p.isIdle() {
		return
	}
	s := &p.hibernation
	s.requestRound, s.agreed = p.node.HeartbeatRound(), s.agreed[:0]
	terms := hibernateTerms{p.term(), p.log.last.Index, s.requestRound, hb.cfg.bootID()}
	for _, q := range p.region.Peers {
		if q.Id != p.id && hb.stores.bootIDOf(q.StoreId) == 0 {
			return // this peer would not answer
		}
	}
	for _, q := range p.region.Peers {
		if q.Id != p.id {
			msg := hb.extra(p, q, raft_serverpb.ExtraMessageType_MsgHibernateRequest)
			msg.ExtraCtx = terms.encode()
			hb.send(msg)
		}
	}
	hb.hibernateIfAgreed(p)
}

// handleHibernate handles a message about hibernation from another peer. It only records the message for the
// end of the round, because an answer to an earlier heartbeat may not be sent yet.
func (hb *hibernator) handleHibernate(p *peer, msg *raft_serverpb.RaftMessage) {
	switch msg.ExtraMsg.Type {
	case raft_serverpb.ExtraMessageType_MsgRegionWakeUp:
		hb.peers.markDirty(p)
	case raft_serverpb.ExtraMessageType_MsgHibernateRequest:
		p.hibernation.request = msg
		hb.peers.list(p)
	case raft_serverpb.ExtraMessageType_MsgHibernateResponse:
		if terms, ok := hb.sameTerms(p, msg); ok && p.isLeader() && terms.round == p.hibernation.requestRound {
			p.hibernation.agree(msg.FromPeer.GetId())
			hb.peers.list(p)
		}
	}
}

// sameTerms reports whether the sender has the same log in the same term, and has not restarted since it sent
// the message.
func (hb *hibernator) sameTerms(p *peer, msg *raft_serverpb.RaftMessage) (hibernateTerms, bool) {
	terms, ok := decodeHibernateTerms(msg.ExtraCtx)
	alive := ok && hb.cfg.HibernateTicks > 0 && hb.stores.bootIDOf(msg.FromPeer.GetStoreId()) == terms.bootID
	return terms, alive && terms.term == p.term() && terms.last == p.log.last.Index
}

// answerHibernate agrees to the leader's request and hibernates, or does nothing.
func (hb *hibernator) answerHibernate(p *peer, msg *raft_serverpb.RaftMessage) {
	terms, ok := hb.sameTerms(p, msg)
	if !ok || p.isLeader() || p.node.Raft.Lead != msg.FromPeer.GetId() || !p.isIdle() {
		return
	}
	terms.bootID = hb.cfg.bootID()
	answer := hb.extra(p, msg.FromPeer, raft_serverpb.ExtraMessageType_MsgHibernateResponse)
	answer.ExtraCtx = terms.encode()
	hb.send(answer)
	hb.hibernate(p)
}

func (s *hibernation) agree(id uint64) {
	if !slices.Contains(s.agreed, id) {
		s.agreed = append(s.agreed, id)
	}
}

// hibernateIfAgreed makes a leader hibernate if all others do, and nothing has happened since the request.
func (hb *hibernator) hibernateIfAgreed(p *peer) {
	s := &p.hibernation
	if s.asleep || s.requestRound != p.node.HeartbeatRound() ||
		p.ticks-s.busyAt < uint64(hb.cfg.HibernateTicks) || !p.isIdle() {
		return
	}
	for _, q := range p.region.Peers {
		if q.Id != p.id && !slices.Contains(s.agreed, q.Id) {
			return
		}
	}
	hb.hibernate(p)
}

// hibernate stops a peer's ticks, and frees memory that it does not need.
func (hb *hibernator) hibernate(p *peer) {
	s := &p.hibernation
	if !s.asleep {
		s.asleep, s.since, s.sleptReports, s.askPeers, s.callLeader = true, hb.ticks, 0, false, false
	}
	p.node.Release()
	p.log.keep(nil)
	s.agreed, p.slow = nil, slowTicks{}
	p.proposals.queue, p.proposals.pending, p.reads.batches, p.reads.queue = nil, nil, nil, nil
}

// watchHibernated processes a small part of the regions once in an election timeout. Hibernating leaders
// report to the scheduler, and their followers ask whether they still belong to the region. A peer that has
// hibernated for too long wakes.
func (hb *hibernator) watchHibernated() {
	pause := uint64(hb.cfg.ElectionTicks)
	if hb.cfg.HibernateTicks == 0 || hb.cfg.RegionHeartbeatTicks == 0 || hb.ticks%pause != 0 {
		return
	}
	interval := max(1, uint64(hb.cfg.RegionHeartbeatTicks)/pause)
	peers := hb.peers.all()
	n, at := uint64(len(peers)), hb.ticks/pause%interval
	for _, p := range peers[n*at/interval : n*(at+1)/interval] {
		if !p.hibernation.asleep {
			continue
		}
		p.hibernation.sleptReports++
		switch {
		case p.hibernation.sleptReports >= maxSleptReports:
			hb.peers.markDirty(p)
		case p.isLeader():
			p.leading.reportNow = true
			hb.peers.list(p)
		default:
			hb.members.requestFromLeader(p)
		}
	}
}

// wakeAfterPause wakes the leaders of a store that was paused for so long that other peers may lead their
// regions now.
func (hb *hibernator) wakeAfterPause() {
	before := hb.tickedAt
	hb.tickedAt = hb.now
	if hb.now-before >= Instant(hb.cfg.ElectionTicks)*hb.cfg.TickInterval {
		hb.wakeIf((*peer).isLeader)
	}
}

// wakeIf wakes the hibernating peers for which a condition holds.
func (hb *hibernator) wakeIf(condition func(*peer) bool) {
	for _, p := range hb.peers.all() {
		if p.hibernation.asleep && condition(p) {
			hb.peers.markDirty(p)
		}
	}
}

// handleStoreAlive records that a store is alive, with its boot ID.
func (hb *hibernator) handleStoreAlive(mail storeAlive) {
	restarted := hb.stores.markAlive(mail.StoreID, mail.BootID)
	if restarted {
		hb.wakeNeighboursOf(mail.StoreID)
	}
}

func (hb *hibernator) handleStoreSilent(mail storeSilent) {
	hb.stores.markSilent(mail.StoreID)
	hb.wakeNeighboursOf(mail.StoreID)
}

// wakeNeighboursOf wakes the leaders that have a peer on a store, and the followers whose leader is on that
// store or unknown.
func (hb *hibernator) wakeNeighboursOf(storeID uint64) {
	for _, p := range hb.peers.all() {
		asleep, lead := p.hibernation.asleep, p.leader()
		switch {
		case !asleep && (p.hibernation.slept == 0 || lead == nil):
		case p.isLeader():
			if asleep && region.FindPeerOn(p.region, storeID) != nil {
				hb.peers.markDirty(p)
			}
		case lead == nil || lead.StoreId == storeID:
			hb.wakeWithoutLeader(p)
		}
	}
}

// wakeWithoutLeader wakes a follower whose leader has probably failed. The ticks of its hibernation count
// towards its election timeout. That also holds if a read or a campaign has already woken it: otherwise it
// would ignore all campaigns for another election timeout.
func (hb *hibernator) wakeWithoutLeader(p *peer) {
	hb.peers.markDirty(p)
	hb.stores.orderCampaign(p)
	p.node.AdvanceClock(p.hibernation.slept)
	p.hibernation.slept = 0
}

// confirmsLossOfLeader reports whether a message is a pre-vote while the leader's store is unreachable. The
// sender has probably detected that store's silence first. After an ordinary wake-up, the follower would
// ignore the campaign until its own store detects the silence.
func (hb *hibernator) confirmsLossOfLeader(p *peer, msg *eraftpb.Message) bool {
	return msg.GetMsgType() == eraftpb.MessageType_MsgRequestPreVote && hb.stores.isUnreachable(p.leader().GetStoreId())
}
