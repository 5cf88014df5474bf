package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// A damaged replica is one whose data cannot be trusted: the engine cannot read it, or an administrator has
// found that it differs from the other replicas.
//
// check  A reader that finds damage in the region's range sends Damaged to the region's owner. No client has
//        received wrong data, because the engine returns an error instead.
// apply  Nothing. The peer's log is intact, so it appends entries, votes and applies as before (writes need
//        no reads), and the region loses no redundancy. But the peer is marked: it rejects reads and writes
//        with region.DamagedError, which sends clients to another replica.
// after  A marked leader transfers its leadership to the follower with the longest log, repeatedly until one
//        takes over. A marked follower requests a snapshot, repeatedly until one has replaced all its data,
//        which removes the mark. The damage is logged and reported with the store's heartbeat.
//
// The region accepts writes while the snapshot is built and sent. So the snapshot is older than the peer's
// log, and often older than its data. It replaces only the data (renew). The log after it stays, because the
// peer has acknowledged it. Then the peer is loaded again (op_reload.go), as after a restart, and applies
// these entries, some of them for the second time. Until then its log is not compacted, within the limits
// that a leader has for a recovering one. A snapshot that the log does not continue is rejected, and the next
// one is newer.
//
// The mark is only in memory. After a restart the next read of the damaged data finds it again, or the
// background comparison does, which reads all data. A region without a second replica has no source for a
// snapshot, so it stays marked.

// Damaged reports that the data of a region's peer is damaged, and the reason.
type Damaged = apply.Damaged

// ReportDamage is a job that reports a damaged peer to the administrators. It has no answer.
type ReportDamage struct {
	RegionID, PeerID uint64
	Reason           string
}

func (ReportDamage) JobRegion() uint64 { return 0 }

// damage is the mark of a damaged peer.
type damage struct {
	passive
	// reason describes the damage. It is empty if the data is not damaged.
	reason string
	// term is the only term in which the mark is valid, or 0 if it is valid in all (op_heal.go).
	term uint64
	// stuck: the peer lacks data that it needs to apply the next entry. keepsLog: the log is not compacted.
	// renewed: a snapshot has replaced the data, and the peer must be loaded again.
	stuck, keepsLog, renewed bool
}

func (d *damage) busy(*peer) bool { return d.reason != "" }

func (m *RaftMachine) handleDamaged(mail Damaged) {
	p := m.peers[mail.RegionID]
	if p == nil || p.id != mail.PeerID || p.ending || !p.initialized() {
		return // without data nothing is damaged, and the peer waits for a snapshot
	}
	p.damage.stuck = p.damage.stuck || mail.Stuck
	if p.damage.reason != "" {
		if mail.Term == 0 {
			p.damage.term = 0
		}
		return
	}
	p.damage.reason, p.damage.term = mail.Reason, mail.Term
	m.effects.Jobs = append(m.effects.Jobs, ReportDamage{RegionID: p.regionID, PeerID: p.id, Reason: mail.Reason})
	p.reads.abandon(m, p, p.damaged()) // here, readers are answered before writers
	m.abandon(p, p.damaged())
	m.repair(p)
	m.markDirty(p)
}

// damaged returns the error for clients, or nil if the data is not damaged.
func (p *peer) damaged() error {
	if p.damage.reason == "" {
		return nil
	}
	return damagedError(p.region, p.id, p.leader())
}

func damagedError(r *metapb.Region, self uint64, leader *metapb.Peer) error {
	if leader.GetId() == self {
		leader = nil // this peer will soon transfer its leadership
	}
	return &region.DamagedError{RegionID: r.Id, Leader: leader}
}

// repair requests a snapshot for a marked peer. A marked leader first transfers its leadership.
func (m *RaftMachine) repair(p *peer) {
	switch {
	case p.damage.reason == "" || p.removed:
		m.keepLog(p, false)
	case p.isLeader():
		m.keepLog(p, false)
		m.handOver(p, nil)
	case p.damage.term != 0 && p.damage.term != p.term() && p.snap.offered == nil && !p.snap.installing && !p.reloads():
		m.voidMark(p)
	case p.ticks%uint64(m.cfg.HeartbeatTicks) == 0 && p.snap.offered == nil && !p.snap.installing:
		m.keepLog(p, m.overLimits(p) == 0 || m.fitsRecovery(p, p.log.bytes.size()))
		p.node.RequestSnapshot() // does nothing without a leader; the next tick tries again
	}
}

// keepLog sets whether the peer's log is kept and not compacted.
func (m *RaftMachine) keepLog(p *peer, keep bool) {
	if p.damage.keepsLog == keep {
		return
	}
	p.damage.keepsLog = keep
	order := apply.CompactLog
	if keep {
		order = apply.KeepLog
	}
	m.toApply(p, apply.Work{RegionID: p.regionID, PeerID: p.id, Log: order})
}

// renew replaces a marked peer's data with a snapshot whose range is reserved, and reports whether it does.
// Otherwise raft handles the snapshot. There are two conditions:
//
//   - The snapshot is from the leader of the peer's term. After a late one, the peer may lead by itself.
//   - The peer's durable log continues the snapshot. No entries are written during the install, and data that
//     is ahead of the log on disk looks like a log that has lost entries.
func (m *RaftMachine) renew(p *peer, msg *eraftpb.Message) bool {
	at, log := snapshotEntryID(msg.Snapshot), p.node.Raft.RaftLog
	if msg.MsgType != eraftpb.MessageType_MsgSnapshot || p.damage.reason == "" || p.removed ||
		msg.Term != p.term() || p.damage.term != 0 && p.damage.term != msg.Term ||
		at.Index > min(log.Committed(), log.Stabled()) || at.Index < p.log.truncated.Index {
		return false
	}
	var data raft_serverpb.RaftSnapshotData
	if err := data.Unmarshal(msg.Snapshot.Data); err != nil {
		panic("machine: cannot decode a snapshot that receiveSnapshot has checked: " + err.Error())
	}
	merge, _ := rules.MergeStateOf(&data) // receiveSnapshot has checked it, too
	gaps, _ := gap.OfSnapshot(msg.Snapshot.Data)
	p.snap.installing, p.snap.at = true, at
	m.toApply(p, apply.Work{
		RegionID: p.regionID, PeerID: p.id,
		Install: &apply.Installation{
			Region: data.Region, At: at, Merge: merge, Records: data.MergedRecords, Absorbs: p.snap.absorbs, KeepsLog: true,
			Gaps: gaps,
		},
	})
	m.markDirty(p)
	return true
}

// handleRenewed loads the peer again, with the snapshot's data and the log after it.
func (m *RaftMachine) handleRenewed(mail apply.Renewed) {
	p := m.peers[mail.RegionID]
	if p == nil || p.id != mail.PeerID || p.ending {
		return
	}
	m.dropReceived(p.regionID, mail.At)
	if mail.Refused {
		p.snap.installing = false
		m.effects.Mail = append(m.effects.Mail, Addressed{Store: true, Mail: releaseRange{p.regionID}})
		m.markDirty(p)
		return
	}
	m.healed(p)
	p.damage.reason, p.damage.stuck, p.damage.renewed = "", false, true
	m.reload(p)
}

// handOver transfers the leadership to the follower with the longest log, among those that may lead and that
// have answered recently. Otherwise it could choose a failed one again and again. Among equals the choice
// changes with the term, because some may be damaged too. may, if not nil, reports whether a follower may be
// chosen.
func (m *RaftMachine) handOver(p *peer, may func(*metapb.Peer) bool) {
	if p.node.Raft.LeadTransferee() != raft.None {
		return
	}
	progress := p.node.GetProgress()
	better := func(a, b *metapb.Peer) bool {
		if m.hasBacklog(a) != m.hasBacklog(b) {
			return m.hasBacklog(b)
		}
		return progress[a.Id].Match > progress[b.Id].Match
	}
	var best *metapb.Peer
	for i := range p.region.Peers {
		q := p.region.Peers[(uint64(i)+p.term())%uint64(len(p.region.Peers))]
		if q.Id != p.id && m.checkTransferee(p, q.Id) == nil && (may == nil || may(q)) && (best == nil || better(q, best)) {
			best = q
		}
	}
	if best != nil {
		p.node.TransferLeader(best.Id)
	}
}

// noteSnapshotRequest records the minimum index of the next snapshot, which a follower has requested.
func (p *peer) noteSnapshotRequest(msg *eraftpb.Message) {
	if p.isLeader() && msg.Term == p.term() && msg.RequestSnapshot <= p.node.Raft.RaftLog.LastIndex() {
		p.log.minSnapshot = max(p.log.minSnapshot, msg.RequestSnapshot)
	}
}
