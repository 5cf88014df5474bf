package machine

import (
	"fmt"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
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

// snapshotter has snapshots built, and installs those that arrive. Its state is in peer.snap.
type snapshotter struct {
	*round
	peers   *roster
	disks   *diskbudget.Budget
	applies *lazyApply
}

type snapshotState struct {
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

func (s *snapshotState) busy() bool {
	return s.building || s.reserved || s.offered != nil || s.installing
}

// uses reports whether the received data of the snapshot at this entry is still needed.
func (s *snapshotState) uses(at logstore.EntryID) bool {
	return s.installing && s.at == at || s.offered != nil && snapshotEntryID(s.offered.Message.Snapshot) == at
}

// decodeSnapshot returns what a snapshot contains besides its data.
func decodeSnapshot(s *eraftpb.Snapshot) (*apply.Installation, error) {
	var data raft_serverpb.RaftSnapshotData
	if err := data.Unmarshal(s.GetData()); err != nil {
		return nil, err
	}
	merge, err := rules.MergeStateOf(&data)
	if err != nil {
		return nil, err
	}
	gaps, err := gap.OfSnapshot(s.GetData())
	return &apply.Installation{
		Region: data.Region, At: snapshotEntryID(s), Merge: merge, Records: data.MergedRecords, Gaps: gaps,
	}, err
}

func (sn *snapshotter) receiveSnapshot(p *peer, msg *raft_serverpb.RaftMessage) {
	at := snapshotEntryID(msg.Message.GetSnapshot())
	data, err := decodeSnapshot(msg.Message.GetSnapshot())
	if err != nil || data.Region.GetId() != p.regionID || p.snap.installing || p.snap.offered != nil {
		if !p.snap.uses(at) { // the same snapshot may arrive twice
			sn.dropReceived(p.regionID, at)
		}
		return
	}
	p.snap.offered = msg
	sn.tellStore(reserveRange{Region: data.Region, Records: data.Records})
}

// handleRangeReserved returns a peer and the snapshot that its raft node may now receive, or nil.
func (sn *snapshotter) handleRangeReserved(mail rangeReserved) (*peer, *raft_serverpb.RaftMessage) {
	p := sn.peers.find(mail.RegionID)
	if p == nil || p.ending || p.snap.offered == nil {
		sn.tellStore(releaseRange{mail.RegionID})
		return nil, nil
	}
	if !mail.Granted {
		p.snap.offered = nil // the data stays, so that the leader's next attempt sends only a message
		return nil, nil
	}
	p.snap.reserved, p.snap.absorbs = true, mail.Absorbs
	return p, p.snap.offered
}

// conclude releases the reservation if raft ignored the snapshot, because it was outdated or the log already
// has its entries.
func (sn *snapshotter) conclude(p *peer) {
	s := &p.snap
	if !s.reserved {
		return
	}
	offered := s.offered
	s.reserved, s.offered = false, nil
	if !s.installing {
		sn.dropReceived(p.regionID, snapshotEntryID(offered.Message.Snapshot))
		sn.tellStore(releaseRange{p.regionID})
	}
}

// installSnapshot starts the install of a snapshot that raft has accepted. after are the messages that depend
// on the Ready's durable state. They wait until the install is done.
func (sn *snapshotter) installSnapshot(p *peer, rd *raft.Ready, after []*raft_serverpb.RaftMessage) {
	if len(rd.Entries) > 0 {
		panic(fmt.Sprintf("machine: %s: a Ready has a snapshot and entries from index %d on", p, rd.Entries[0].Index))
	}
	p.snap.number, p.snap.after = p.persist.base+rd.Number, after
	sn.replaceData(p, &rd.Snapshot, false)
}

// replaceData makes the apply machine replace a peer's data with a snapshot whose range is reserved.
func (sn *snapshotter) replaceData(p *peer, s *eraftpb.Snapshot, keepsLog bool) {
	install, err := decodeSnapshot(s)
	if err != nil {
		panic("machine: cannot decode a snapshot that receiveSnapshot has checked: " + err.Error())
	}
	install.Absorbs, install.KeepsLog = p.snap.absorbs, keepsLog
	p.snap.installing, p.snap.at = true, install.At
	sn.applies.submit(p, apply.Work{Install: install})
}

// resetLog resets the log once the data engine durably has the snapshot.
func (sn *snapshotter) resetLog(p *peer, res *apply.Results) {
	p.region, p.applied, p.check = res.Merge.Region, res.Applied, HashCheck{}
	p.damage.reason, p.damage.stuck = "", false
	p.merge.state, p.merge.since = res.Merge.State, 0
	p.log.reset(res.Applied)
	task := LogWrite{PeerID: p.id, Number: p.snap.number, After: p.snap.after}
	task.RegionID, task.Reset, task.Sync, task.State = p.regionID, true, true, p.stateToSync()
	p.snap.after, p.persist.given = nil, p.snap.number
	sn.effects.Write = append(sn.effects.Write, task)
	sn.tellStore(regionChanged{Region: p.region, Into: p.merge.state.GetTarget().GetId()})
}

// snapshotInstalled lets raft continue after the log was reset.
func (sn *snapshotter) snapshotInstalled(p *peer) {
	p.snap.installing = false
	p.node.Applied(p.snap.at.Index)
	sn.applies.submit(p, apply.Work{ClearMarker: true})
	sn.dropReceived(p.regionID, p.snap.at)
}

// buildIfWanted starts to build the snapshot that raft has requested. After a full store has rejected one, it
// pauses for a few election timeouts. Otherwise the leader would build another one at each heartbeat.
func (sn *snapshotter) buildIfWanted(p *peer) {
	const pause = 5
	refused := p.snap.refusedAt > 0 && p.ticks-p.snap.refusedAt < pause*uint64(sn.cfg.ElectionTicks)
	if p.log.wantSnapshot && !p.snap.building && !refused {
		p.snap.building = true
		sn.run(BuildSnapshot{RegionID: p.regionID, PeerID: p.id})
	}
}

func (sn *snapshotter) handleSnapshotBuilt(mail SnapshotBuilt) {
	p := sn.peers.live(mail.RegionID, mail.PeerID)
	if p == nil {
		if mail.Snapshot != nil {
			sn.run(DropSnapshot{RegionID: mail.RegionID, At: snapshotEntryID(mail.Snapshot)})
		}
		return
	}
	p.snap.building, p.log.wantSnapshot = false, false
	if mail.Snapshot == nil {
		return // raft repeats the request after the follower's next answer
	}
	if old := p.log.snapshot; old == nil || snapshotEntryID(old) != snapshotEntryID(mail.Snapshot) {
		p.dropBuilt(sn.round)
	}
	p.log.snapshot = mail.Snapshot
	p.node.SnapshotAvailable()
	sn.peers.markDirty(p)
}

func (sn *snapshotter) handleSnapshotSent(mail SnapshotSent) {
	p := sn.peers.find(mail.RegionID)
	if p == nil || p.ending || !p.isLeader() {
		return
	}
	if !mail.OK {
		// The held snapshot may be the cause, so the next attempt gets a new one.
		p.dropBuilt(sn.round)
		if q := region.FindPeer(p.region, mail.ToPeer); q != nil && sn.disks.Usage(q.StoreId) != disk_usage.DiskUsage_Normal {
			p.snap.refusedAt = p.ticks // it may have no room for a long time
		}
	}
	if mail.OK {
		p.noteRecovering(mail.ToPeer)
	}
	p.node.ReportSnapshot(mail.ToPeer, mail.OK)
	sn.peers.markDirty(p)
}

// dropBuilt releases the snapshot that was built last.
func (p *peer) dropBuilt(r *round) {
	if p.log.snapshot != nil {
		r.run(DropSnapshot{RegionID: p.regionID, At: snapshotEntryID(p.log.snapshot)})
		p.log.snapshot = nil
	}
}

func (r *round) dropReceived(regionID uint64, at logstore.EntryID) {
	r.run(DropSnapshot{RegionID: regionID, At: at, Received: true})
}

func snapshotEntryID(s *eraftpb.Snapshot) logstore.EntryID {
	return logstore.EntryID{Index: s.GetMetadata().GetIndex(), Term: s.GetMetadata().GetTerm()}
}
