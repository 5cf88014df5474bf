package machine

import (
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/proto/region"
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

// repairer finds replicas with wrong data (op_hash.go, op_heal.go, op_confirm.go), and replaces that data.
// Its state is in peer.damage, peer.check, peer.heal and peer.confirm.
type repairer struct {
	*round
	peers     *roster
	applies   *lazyApply
	writes    *proposer
	logs      *compactor
	snapshots *snapshotter
	handover  *handover
}

// damage is the mark of a damaged peer.
type damage struct {
	// reason describes the damage. It is empty if the data is not damaged.
	reason string
	// term is the only term in which the mark is valid, or 0 if it is valid in all (op_heal.go).
	term uint64
	// stuck: the peer lacks data that it needs to apply the next entry. keepsLog: the log is not compacted.
	// renewed: a snapshot has replaced the data, and the peer must be loaded again.
	stuck, keepsLog, renewed bool
}

func (rp *repairer) handleDamaged(mail Damaged) {
	p := rp.peers.live(mail.RegionID, mail.PeerID)
	if p == nil || !p.initialized() {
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
	rp.run(ReportDamage{RegionID: p.regionID, PeerID: p.id, Reason: mail.Reason})
	p.reads.abandon(rp.round, p.damaged())
	rp.writes.abandonWaiting(p, p.damaged()) // the peer still applies the proposed writes, and answers them then
	p.split.abandon(rp.round, p.damaged())
	p.size.Forget(p.region.RegionEpoch.GetVersion()) // a measurement may have found the damage
	rp.repair(p)
	rp.peers.markDirty(p)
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
func (rp *repairer) repair(p *peer) {
	switch {
	case p.damage.reason == "" || p.removed:
		rp.keepLog(p, false)
	case p.isLeader():
		rp.keepLog(p, false)
		rp.handover.handOver(p, nil)
	case p.damage.term != 0 && p.damage.term != p.term() && p.snap.offered == nil && !p.snap.installing && !p.reloads():
		rp.voidMark(p)
	case p.ticks%uint64(rp.cfg.HeartbeatTicks) == 0 && p.snap.offered == nil && !p.snap.installing:
		rp.keepLog(p, rp.logs.overLimits(p) == 0 || rp.logs.fitsRecovery(p, p.log.bytes.size()))
		p.node.RequestSnapshot() // does nothing without a leader; the next tick tries again
	}
}

// keepLog sets whether the peer's log is kept and not compacted.
func (rp *repairer) keepLog(p *peer, keep bool) {
	if p.damage.keepsLog == keep {
		return
	}
	p.damage.keepsLog = keep
	order := apply.CompactLog
	if keep {
		order = apply.KeepLog
	}
	rp.applies.submit(p, apply.Work{Log: order})
}

// renew replaces a marked peer's data with a snapshot whose range is reserved, and reports whether it does.
// Otherwise raft handles the snapshot. There are two conditions:
//
//   - The snapshot is from the leader of the peer's term. After a late one, the peer may lead by itself.
//   - The peer's durable log continues the snapshot. No entries are written during the install, and data that
//     is ahead of the log on disk looks like a log that has lost entries.
func (rp *repairer) renew(p *peer, msg *eraftpb.Message) bool {
	at, log := snapshotEntryID(msg.Snapshot), p.node.Raft.RaftLog
	if msg.MsgType != eraftpb.MessageType_MsgSnapshot || p.damage.reason == "" || p.removed ||
		msg.Term != p.term() || p.damage.term != 0 && p.damage.term != msg.Term ||
		at.Index > min(log.Committed(), log.Stabled()) || at.Index < p.log.truncated.Index {
		return false
	}
	rp.snapshots.replaceData(p, msg.Snapshot, true)
	rp.peers.markDirty(p)
	return true
}

// handleRenewed loads the peer again, with the snapshot's data and the log after it.
func (rp *repairer) handleRenewed(mail apply.Renewed) {
	p := rp.peers.live(mail.RegionID, mail.PeerID)
	if p == nil {
		return
	}
	rp.dropReceived(p.regionID, mail.At)
	if mail.Refused {
		p.snap.installing = false
		rp.tellStore(releaseRange{p.regionID})
		rp.peers.markDirty(p)
		return
	}
	rp.healed(p)
	p.damage.reason, p.damage.stuck, p.damage.renewed = "", false, true
	p.reload(rp.round)
}

// noteSnapshotRequest records the minimum index of the next snapshot, which a follower has requested.
func (p *peer) noteSnapshotRequest(msg *eraftpb.Message) {
	if p.isLeader() && msg.Term == p.term() && msg.RequestSnapshot <= p.node.Raft.RaftLog.LastIndex() {
		p.log.minSnapshot = max(p.log.minSnapshot, msg.RequestSnapshot)
	}
}
