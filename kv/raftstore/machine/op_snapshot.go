package machine

import (
	"fmt"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/raft"
)

// A snapshot updates a peer that needs entries which are no longer in the log.
//
// build    Raft requests one from peerLog. A BuildSnapshot job takes a snapshot of the data engine at an
//          exact applied index, and holds it.
// send     The transport sends the held snapshot together with raft's message, once for each receiver.
//          SnapshotSent reports the result to raft. A snapshot that did not arrive is released, and the next
//          attempt takes a new one. One that did arrive is held for a while: the receiver may have to reject
//          it at first, and then already has the data at the next attempt.
// reserve  The receiver asks the StoreMachine to reserve the range, which no other region or snapshot may
//          cover (S3: a snapshot must not overwrite other regions). If this is rejected, the data stays for
//          the leader's next attempt. Unused data is removed after some time.
// install  Raft accepts the snapshot (R12: it ignores an outdated one), and this peer's raft sends nothing
//          until the end of the install. After all earlier entries of the region, the apply machine ingests
//          the data together with region state, apply state and an install marker, and makes this durable.
//          Then the log writer resets the log to (index, term), and keeps term and vote. Only then is the
//          acknowledgement sent, and the marker cleared. After a crash in between, the next start finishes
//          the install that the marker describes (S2: new data must not remain with the old log).

type snapshotState struct {
	passive
	// building: a BuildSnapshot job is running. reserved: a range is reserved, and raft has not decided about
	// the snapshot.
	building, reserved bool
	offered            *raft_serverpb.RaftMessage
	// absorbs are the regions that the install absorbs, from the reservation.
	absorbs []uint64
	// installing is true from raft's acceptance until the log is reset.
	installing bool
	// refusedAt is the tick at which a full store refused a snapshot of this leader, or 0.
	refusedAt uint64
	// failed: the snapshot's data cannot be read (op_reload.go).
	failed bool
	number uint64
	at     logstore.EntryID
	after  []*raft_serverpb.RaftMessage
}

func (s *snapshotState) busy(*peer) bool {
	return s.building || s.reserved || s.offered != nil || s.installing
}

// uses reports whether the received data of the snapshot at this entry is still needed.
func (s *snapshotState) uses(at logstore.EntryID) bool {
	return s.installing && s.at == at || s.offered != nil && snapshotEntryID(s.offered.Message.Snapshot) == at
}

func (m *RaftMachine) receiveSnapshot(p *peer, msg *raft_serverpb.RaftMessage) {
	var data raft_serverpb.RaftSnapshotData
	at := snapshotEntryID(msg.Message.GetSnapshot())
	err := data.Unmarshal(msg.Message.GetSnapshot().GetData())
	if err == nil {
		_, err = rules.MergeStateOf(&data)
	}
	if err == nil {
		_, err = gap.OfSnapshot(msg.Message.GetSnapshot().GetData())
	}
	if err != nil || data.Region.GetId() != p.regionID || p.snap.installing || p.snap.offered != nil {
		if !p.snap.uses(at) { // the same snapshot may arrive twice
			m.dropReceived(p.regionID, at)
		}
		return
	}
	p.snap.offered = msg
	m.effects.Mail = append(m.effects.Mail,
		Addressed{Store: true, Mail: reserveRange{Region: data.Region, Records: data.MergedRecords}})
}

// handleRangeReserved passes the snapshot to raft if its range is reserved.
func (m *RaftMachine) handleRangeReserved(mail rangeReserved) {
	p := m.peers[mail.RegionID]
	if p == nil || p.ending || p.snap.offered == nil {
		m.effects.Mail = append(m.effects.Mail, Addressed{Store: true, Mail: releaseRange{mail.RegionID}})
		return
	}
	msg := p.snap.offered
	if !mail.Granted {
		p.snap.offered = nil // the data stays, so that the leader's next attempt sends only a message
		return
	}
	p.snap.reserved, p.snap.absorbs = true, mail.Absorbs
	m.step(p, msg)
	m.markDirty(p)
}

// proceed releases the reservation if raft ignored the snapshot, because it was outdated or the log already
// has its entries.
func (s *snapshotState) proceed(m *RaftMachine, p *peer) {
	if !s.reserved {
		return
	}
	offered := s.offered
	s.reserved, s.offered = false, nil
	if !s.installing {
		m.dropReceived(p.regionID, snapshotEntryID(offered.Message.Snapshot))
		m.effects.Mail = append(m.effects.Mail, Addressed{Store: true, Mail: releaseRange{p.regionID}})
	}
}

// installSnapshot starts the install, and delays all messages that depend on the Ready's durable state until
// it is done.
func (m *RaftMachine) installSnapshot(p *peer, rd *raft.Ready) {
	var data raft_serverpb.RaftSnapshotData
	err := data.Unmarshal(rd.Snapshot.Data)
	if err != nil {
		panic("machine: raft accepted a snapshot that receiveSnapshot rejects: " + err.Error())
	}
	if len(rd.Entries) > 0 {
		panic(fmt.Sprintf("machine: %s: a Ready has a snapshot and entries from index %d on", p, rd.Entries[0].Index))
	}
	p.snap.installing, p.snap.number, p.snap.at = true, p.persist.base+rd.Number, snapshotEntryID(&rd.Snapshot)
	p.snap.after = m.envelopes(p, nil, rd.PersistedMessages)
	merge, _ := rules.MergeStateOf(&data) // receiveSnapshot has checked it
	gaps, _ := gap.OfSnapshot(rd.Snapshot.Data)
	m.toApply(p, apply.Work{
		RegionID: p.regionID, PeerID: p.id,
		Install: &apply.Installation{
			Region: data.Region, At: p.snap.at, Merge: merge, Records: data.MergedRecords,
			Absorbs: p.snap.absorbs, Gaps: gaps,
		},
	})
}

// resetLog resets the log once the data engine durably has the snapshot.
func (m *RaftMachine) resetLog(p *peer, res *apply.Results) {
	m.healed(p)
	p.region, p.applied, p.check = res.Merge.Region, res.Applied, HashCheck{}
	p.damage.reason, p.damage.stuck = "", false
	p.merge.state, p.merge.since = res.Merge.State, 0
	p.log.reset(res.Applied)
	task := LogWrite{PeerID: p.id, Number: p.snap.number, After: p.snap.after}
	task.RegionID, task.Reset, task.Sync, task.State = p.regionID, true, true, p.stateToSync()
	p.snap.after, p.persist.given = nil, p.snap.number
	m.effects.Write = append(m.effects.Write, task)
	m.effects.Mail = append(m.effects.Mail,
		Addressed{Store: true, Mail: regionChanged{Region: p.region, Into: p.merge.state.GetTarget().GetId()}})
	if !p.merge.yielded {
		m.publish(p) // another region may take over a part of the former range from here on
	}
}

// snapshotInstalled lets raft continue after the log was reset.
func (m *RaftMachine) snapshotInstalled(p *peer) {
	p.snap.installing = false
	p.node.Applied(p.snap.at.Index)
	m.toApply(p, apply.Work{RegionID: p.regionID, PeerID: p.id, ClearMarker: true})
	m.dropReceived(p.regionID, p.snap.at)
}

// refusedLately reports whether a full store has rejected a snapshot within the last few election timeouts.
// Without this pause the leader would build another one at each heartbeat.
func (m *RaftMachine) refusedLately(p *peer) bool {
	const pause = 5
	return p.snap.refusedAt > 0 && p.ticks-p.snap.refusedAt < pause*uint64(m.cfg.ElectionTicks)
}

func (m *RaftMachine) handleSnapshotBuilt(mail SnapshotBuilt) {
	p := m.peers[mail.RegionID]
	if p == nil || p.id != mail.PeerID || p.ending {
		if mail.Snapshot != nil {
			m.effects.Jobs = append(m.effects.Jobs, DropSnapshot{RegionID: mail.RegionID, At: snapshotEntryID(mail.Snapshot)})
		}
		return
	}
	p.snap.building, p.log.wantSnapshot = false, false
	if mail.Snapshot == nil {
		return // raft repeats the request after the follower's next answer
	}
	if old := p.log.snapshot; old == nil || snapshotEntryID(old) != snapshotEntryID(mail.Snapshot) {
		m.dropBuilt(p)
	}
	p.log.snapshot = mail.Snapshot
	p.node.SnapshotAvailable()
	m.markDirty(p)
}

func (m *RaftMachine) handleSnapshotSent(mail SnapshotSent) {
	p := m.peers[mail.RegionID]
	if p == nil || p.ending || !p.isLeader() {
		return
	}
	if !mail.OK {
		// The held snapshot may be the cause, so the next attempt gets a new one.
		m.dropBuilt(p)
		if q := region.FindPeer(p.region, mail.ToPeer); q != nil && m.fullDisks[q.StoreId] != disk_usage.DiskUsage_Normal {
			p.snap.refusedAt = p.ticks // it may have no room for a long time
		}
	}
	if mail.OK {
		p.noteRecovering(mail.ToPeer)
	}
	p.node.ReportSnapshot(mail.ToPeer, mail.OK)
	m.markDirty(p)
}

// dropBuilt releases the snapshot that was built last.
func (m *RaftMachine) dropBuilt(p *peer) {
	if p.log.snapshot != nil {
		m.effects.Jobs = append(m.effects.Jobs, DropSnapshot{RegionID: p.regionID, At: snapshotEntryID(p.log.snapshot)})
		p.log.snapshot = nil
	}
}

func (m *RaftMachine) dropReceived(regionID uint64, at logstore.EntryID) {
	m.effects.Jobs = append(m.effects.Jobs, DropSnapshot{RegionID: regionID, At: at, Received: true})
}

func snapshotEntryID(s *eraftpb.Snapshot) logstore.EntryID {
	return logstore.EntryID{Index: s.GetMetadata().GetIndex(), Term: s.GetMetadata().GetTerm()}
}
