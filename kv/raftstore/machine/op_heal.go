package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// A replica that differs from an agreeing majority is rebuilt without an administrator.
//
// check    A comparison (op_hash.go) has shown a follower that it differs from its leader. The follower
//          reports this to the leader, and repeats the report with growing pauses while the difference
//          remains. Administrators see the difference from then on, until a confirmation (op_confirm.go) or
//          new data settles it.
// compare  The leader starts another comparison, for which each replica also hashes its data in parts, and
//          collects the hashes. All of them are of the same index, so a replica that merely lags is not taken
//          for a wrong one: it has no hash yet. If a message is lost, the comparison begins again when a
//          follower repeats its report.
// judge    When every replica has answered, the hash of more than half of them is right, if two of these are
//          not unconfirmed copies. Without such a majority nothing is changed. If the leader is wrong, it
//          transfers its leadership to a replica that is right, which compares again. Otherwise the leader
//          names one wrong follower. It names none while another replica is damaged: a region rebuilds only
//          one replica at a time.
// rebuild  The follower waits until its store rebuilds no other replica for this reason (rebuilds). Then it
//          counts as damaged (op_damage.go): it keeps its log and its vote, and a snapshot replaces its data.
//
// Only the leader that has judged is known to be right. So its order is valid in its term only, and so is the
// mark: another leader could be wrong itself, and send its own data.

// healing is a peer's state while a replica that differs is found and rebuilt.
type healing struct {
	// next is the tick at which a replica that differs from its leader reports this again, and pause the time
	// until the report after that. Both are 0 if it does not differ.
	next, pause uint64
	// differsAt is the index of the last comparison that showed an unsettled difference, or 0. reported is true
	// while administrators see it.
	differsAt uint64
	reported  bool
	// partsAt is the index of the last comparison in parts.
	partsAt uint64
	// startedIn is the last term in which this peer has started such a comparison.
	startedIn uint64
	// collecting: this leader has started that comparison at the tick begun, and collects the reports.
	collecting bool
	begun      uint64
	reports    []hashReport
	// timeout is the number of ticks after which a repeated report of a difference begins the comparison again.
	// It doubles each time, because large regions need long for their hashes.
	timeout uint64
	// order is the leader's order to rebuild this replica, while it waits for the store's permit. hasPermit
	// is true from then on, until the data is replaced or the order has become void.
	order     *storemsg.Healing
	hasPermit bool
}

type hashReport struct {
	peerID uint64
	storemsg.Healing
}

const (
	// firstPause is the time between the first two reports of a difference, in election timeouts. Each pause is
	// twice as long as the one before, up to lastPause.
	firstPause, lastPause = 2, 512
	// collectFor is the time in which the replicas must report their hashes, in election timeouts.
	collectFor = 300
)

// ReportHealing is a job that reports what has become of a replica that differs. It has no answer.
type ReportHealing struct {
	RegionID, PeerID uint64
	Outcome          consistency.Outcome
	// Keys is where the replica differs, or nil.
	Keys *consistency.Span
}

func (ReportHealing) JobRegion() uint64 { return 0 }

func (h *healing) busy() bool {
	return h.next > 0 || h.collecting || h.order != nil || h.hasPermit || h.unreported()
}

func (h *healing) unreported() bool { return h.differsAt > 0 && !h.reported }

func (rp *repairer) reportHealing(p *peer, outcome consistency.Outcome, keys *consistency.Span) {
	p.heal.reported = outcome.Open()
	rp.run(ReportHealing{RegionID: p.regionID, PeerID: p.id, Outcome: outcome, Keys: keys})
}

// differs handles a comparison that has shown that this replica differs from the leader's. After a comparison
// in parts, the leader sends its verdict without a report.
func (rp *repairer) differs(p *peer) {
	h := &p.heal
	h.differsAt = max(h.differsAt, p.check.Index)
	finding := &apply.Finding{Index: p.check.Index, Differs: true}
	rp.applies.submit(p, apply.Work{Finding: finding})
	if !h.reported || h.partsAt != p.check.Index {
		rp.announceDifference(p)
	}
}

// announceDifference shows a difference to the administrators, and schedules the reports to the leader.
func (rp *repairer) announceDifference(p *peer) {
	h := &p.heal
	if !rp.cfg.AutoRepair {
		rp.reportHealing(p, consistency.Unrepaired, nil)
		return
	}
	if !h.reported {
		rp.reportHealing(p, consistency.Found, nil)
	}
	if h.next == 0 {
		h.next, h.pause = p.ticks+1, firstPause*uint64(rp.cfg.ElectionTicks)
	}
}

// heal runs at each tick.
func (rp *repairer) heal(p *peer) {
	h := &p.heal
	if h.collecting && (!p.isLeader() || p.ticks-h.begun > collectFor*uint64(rp.cfg.ElectionTicks)) {
		h.collecting, h.reports, h.timeout = false, nil, 0
	}
	if h.unreported() { // it was found before a restart, a split or a merge
		rp.announceDifference(p)
	}
	if h.next > 0 && p.isLeader() && h.startedIn != p.term() {
		// This peer differed from the previous leader, and now leads itself. It starts the comparison at once. If
		// it waited for its next report, a balancer could return the leadership to the wrong replica first, which
		// would then never be rebuilt.
		rp.compareInParts(p)
	}
	if h.next == 0 || p.ticks < h.next || h.order != nil || p.damage.reason != "" {
		return
	}
	if !rp.cfg.AutoRepair || h.pause > lastPause*uint64(rp.cfg.ElectionTicks) {
		h.next, h.pause = 0, 0 // the next regular comparison begins again
		rp.reportHealing(p, consistency.Unrepaired, nil)
		return
	}
	h.next, h.pause = p.ticks+h.pause, 2*h.pause
	rp.tellLeader(p, storemsg.Healing{Step: storemsg.Differs})
}

func (rp *repairer) sendHealing(p *peer, to *metapb.Peer, h storemsg.Healing) {
	h.Term = p.term()
	msg := p.messageTo(rp.cfg.StoreID, to)
	h.Put(msg)
	rp.send(msg)
}

// handleHealing handles a message of this operation from another peer of the region.
func (rp *repairer) handleHealing(p *peer, from *metapb.Peer, h storemsg.Healing) {
	if h.Term != p.term() || !p.initialized() || p.ending || p.merge.yielded {
		return
	}
	rp.peers.markDirty(p)
	if p.isLeader() {
		rp.handleAsLeader(p, from.GetId(), h)
		return
	}
	if from.GetId() != p.node.Raft.Lead {
		return
	}
	switch h.Step {
	case storemsg.HashInParts:
		rp.hashInParts(p, h.Index)
	case storemsg.Rebuild, storemsg.NoMajority:
		rp.takeVerdict(p, h)
	case storemsg.Confirmed:
		rp.takeConfirmation(p, h)
	}
}

// handleAsLeader handles a message to the region's leader.
func (rp *repairer) handleAsLeader(p *peer, from uint64, h storemsg.Healing) {
	switch h.Step {
	case storemsg.Differs:
		rp.compareInParts(p)
	case storemsg.ReportHash:
		rp.collect(p, hashReport{from, h})
	case storemsg.Agrees:
		rp.collectAgreement(p, from, h)
	case storemsg.Copied:
		rp.compareCopy(p, h.Rebuilt)
	}
}

// compareInParts starts the comparison that shows which replica is wrong, if every replica can answer.
func (rp *repairer) compareInParts(p *peer) {
	h := &p.heal
	underWay := h.collecting && p.ticks-h.begun < h.timeout
	if underWay || !rp.cfg.AutoRepair || p.damage.reason != "" || !p.allAnswer(rp.round) {
		return
	}
	if rp.checkConsistency(p, func(error) {}) != nil {
		return // the follower repeats its report
	}
	index := p.node.Raft.RaftLog.LastIndex()
	for _, q := range p.region.Peers { // these messages leave before the entry does
		if q.Id != p.id {
			rp.sendHealing(p, q, storemsg.Healing{Step: storemsg.HashInParts, Index: index})
		}
	}
	h.collecting, h.begun, h.startedIn, h.reports = true, p.ticks, p.term(), nil
	h.timeout = max(2*h.timeout, firstPause*uint64(rp.cfg.ElectionTicks))
	rp.hashInParts(p, index)
}

// hashInParts prepares this replica for the comparison in parts at an index.
func (rp *repairer) hashInParts(p *peer, index uint64) {
	p.heal.partsAt = index
	if p.damage.reason != "" {
		rp.reportHash(p, storemsg.Healing{Damaged: true})
		return
	}
	rp.applies.submit(p, apply.Work{HashParts: index})
}

// reportHash reports this replica's hash of the comparison in parts to the leader.
func (rp *repairer) reportHash(p *peer, h storemsg.Healing) {
	h.Step, h.Index = storemsg.ReportHash, p.heal.partsAt
	rp.tellLeader(p, h)
}

// collect records a replica's hash, and judges when it was the last one.
func (rp *repairer) collect(p *peer, r hashReport) {
	h := &p.heal
	if !h.collecting || r.Index != h.partsAt || h.reportOf(r.peerID) != nil {
		return
	}
	h.reports = append(h.reports, r)
	if r.Damaged {
		h.collecting, h.reports = false, nil // the follower that differs repeats its report
		return
	}
	for _, q := range p.region.Peers {
		if h.reportOf(q.Id) == nil {
			return
		}
	}
	rp.judge(p)
	h.collecting, h.reports, h.timeout = false, nil, 0
}

func (h *healing) reportOf(peerID uint64) *hashReport {
	for i := range h.reports {
		if h.reports[i].peerID == peerID {
			return &h.reports[i]
		}
	}
	return nil
}

// judge decides what happens to the replicas that differ. All of them have reported their hashes.
func (rp *repairer) judge(p *peer) {
	h := &p.heal
	var votes []consistency.Vote[uint64]
	for _, q := range p.region.Peers {
		r := h.reportOf(q.Id)
		votes = append(votes, consistency.Vote[uint64]{Hash: r.Hash, Copied: r.Copied})
	}
	own := h.reportOf(p.id)
	right, agreed := consistency.Proven(votes, len(votes))
	if agreed && own.Hash != right {
		rp.handover.handOver(p, func(q *metapb.Peer) bool { return h.reportOf(q.Id).Hash == right })
		return
	}
	for _, q := range p.region.Peers {
		if agreed && h.reportOf(q.Id).Hash == right && p.check.Index == h.partsAt {
			rp.sendConfirmation(p, q)
		}
	}
	for _, q := range p.region.Peers {
		r := h.reportOf(q.Id)
		if r.Hash == own.Hash {
			continue
		}
		keys := consistency.Between(r.Parts, own.Parts, p.region.StartKey, p.region.EndKey)
		verdict := storemsg.Healing{Step: storemsg.NoMajority, Index: h.partsAt, Keys: &keys}
		if agreed {
			verdict.Step = storemsg.Rebuild
		}
		rp.sendHealing(p, q, verdict)
		if agreed {
			return
		}
	}
}

// takeVerdict handles the leader's verdict about this replica, which differs from the leader's.
func (rp *repairer) takeVerdict(p *peer, v storemsg.Healing) {
	h := &p.heal
	if p.check.Index != v.Index || p.damage.reason != "" || h.order != nil {
		return
	}
	if v.Step == storemsg.NoMajority || !rp.cfg.AutoRepair {
		outcome := consistency.Unrepaired
		if v.Step == storemsg.NoMajority {
			outcome = consistency.NoMajority
		}
		h.next, h.pause = 0, 0
		rp.reportHealing(p, outcome, v.Keys)
		return
	}
	h.order = &v
	rp.tellStore(awaitRebuild{p.regionID, p.id})
}

// handleRebuildPermit begins the rebuild, if the order is still valid.
func (rp *repairer) handleRebuildPermit(mail rebuildPermit) {
	p := rp.peers.live(mail.RegionID, mail.PeerID)
	if p == nil || p.heal.order == nil {
		rp.tellStore(rebuildEnded(mail))
		return
	}
	h := &p.heal
	v := h.order
	h.order, h.hasPermit = nil, true
	if v.Term != p.term() || v.Index != p.check.Index || p.damage.reason != "" || !rp.cfg.AutoRepair {
		rp.releasePermit(p) // the replica repeats its report
		return
	}
	rp.reportHealing(p, consistency.Rebuilding, v.Keys)
	rp.handleDamaged(Damaged{
		RegionID: p.regionID, PeerID: p.id, Term: v.Term, Reason: "it differs from a majority of the replicas",
	})
}

// releasePermit lets the store rebuild its next replica.
func (rp *repairer) releasePermit(p *peer) {
	if p.heal.hasPermit {
		p.heal.hasPermit = false
		rp.tellStore(rebuildEnded{p.regionID, p.id})
	}
}

// voidMark cancels the rebuild that the leader of an earlier term has ordered. The new leader may be the
// wrong replica, so its data must not replace this one's without another comparison (S27: only a leader that
// agrees with the majority is copied).
func (rp *repairer) voidMark(p *peer) {
	p.damage.reason, p.damage.term = "", 0
	rp.keepLog(p, false)
	rp.releasePermit(p)
	rp.reportHealing(p, consistency.Interrupted, nil)
	p.heal.next, p.heal.pause = p.ticks+1, firstPause*uint64(rp.cfg.ElectionTicks)
}

// healed handles the replacement of a replica's data, before its mark of damage is removed. A replica that
// lags gets a snapshot without any verdict, and its data may have been the right one.
func (rp *repairer) healed(p *peer) {
	differed := p.heal.hasPermit || p.heal.differsAt > 0
	if differed && p.damage.reason != "" {
		rp.reportHealing(p, consistency.Rebuilt, nil)
	} else if differed {
		rp.reportHealing(p, consistency.Overwritten, nil)
	}
	rp.releasePermit(p)
	p.heal = healing{}
	p.noteCopy(differed)
}

type (
	// awaitRebuild asks the StoreMachine for the permit to rebuild this peer, and rebuildPermit is the
	// answer. rebuildEnded returns the permit.
	awaitRebuild  struct{ RegionID, PeerID uint64 }
	rebuildPermit struct{ RegionID, PeerID uint64 }
	rebuildEnded  struct{ RegionID, PeerID uint64 }
)

func (awaitRebuild) IsMail()  {}
func (rebuildPermit) IsMail() {}
func (rebuildEnded) IsMail()  {}

// rebuilds are the peers of a store that wait for the permit to be rebuilt. The first peer has it.
type rebuilds []awaitRebuild

func (r *rebuilds) add(round *Effects, wanted awaitRebuild) {
	*r = append(*r, wanted)
	if len(*r) == 1 {
		r.next(round)
	}
}

func (r *rebuilds) next(round *Effects) {
	if len(*r) > 0 {
		first := (*r)[0]
		round.Mail = append(round.Mail, Addressed{RegionID: first.RegionID, Mail: rebuildPermit(first)})
	}
}

// end removes a peer from the list.
func (r *rebuilds) end(round *Effects, ended rebuildEnded) {
	for i, w := range *r {
		if w != awaitRebuild(ended) {
			continue
		}
		if *r = append((*r)[:i:i], (*r)[i+1:]...); i == 0 {
			r.next(round)
		}
		return
	}
}
