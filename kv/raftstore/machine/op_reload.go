package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// A reload replaces a peer with its state on disk, as a restart of its store would. There are two reasons:
//
//   - A received snapshot cannot be installed, because its file is damaged or missing. Raft has already
//     accepted the snapshot and cannot undo this. But nothing of it is durable, and no message that depends
//     on it was sent.
//   - A snapshot has replaced the peer's data, and its log continues (op_damage.go). The entries after the
//     snapshot must be applied, but raft has already returned them.
//
// apply  The ingestion fails before it changes anything. Machine.InstallFailed restores the region's former
//        applier.
// after  When all earlier writes of the peer are durable, a Reload job reads its state from disk, and a new
//        raft node replaces the old one. To the leader the log has not changed. It sends another snapshot if
//        the peer still needs one.

type (
	// Reload reads a peer's state from disk. Reloaded answers it.
	Reload struct{ RegionID, PeerID uint64 }
	// Reloaded contains this state. If the peer has no data, Region is nil, and State is its raft state or
	// nil.
	Reloaded struct {
		RegionID, PeerID uint64
		Restored         Restored
		State            *raft_serverpb.RaftLocalState
	}
)

func (Reloaded) IsMail()           {}
func (t Reload) JobRegion() uint64 { return t.RegionID }

func (m *RaftMachine) handleInstallFailed(mail apply.InstallFailed) {
	p := m.peers[mail.RegionID]
	if p == nil || p.id != mail.PeerID || p.ending {
		return
	}
	p.snap.failed, p.snap.after = true, nil
	m.dropReceived(p.regionID, p.snap.at)
	m.effects.Mail = append(m.effects.Mail, Addressed{Store: true, Mail: releaseRange{p.regionID}})
	m.reload(p)
}

func (p *peer) reloads() bool { return p.snap.failed || p.damage.renewed }

// reload starts the job once all writes of the peer are durable.
func (m *RaftMachine) reload(p *peer) {
	if p.reloads() && p.persist.done == p.persist.given {
		m.effects.Jobs = append(m.effects.Jobs, Reload{RegionID: p.regionID, PeerID: p.id})
	}
}

func (m *RaftMachine) handleReloaded(mail Reloaded) {
	old := m.peers[mail.RegionID]
	if old == nil || old.id != mail.PeerID || old.ending || !old.reloads() {
		return
	}
	m.abandonWrites(old, old.notLeader())
	old.reads.abandon(m, old, old.notLeader())
	old.split.abandon(m, old, old.notLeader())
	m.dropBuilt(old)
	m.holds.EndAll()
	p, err := m.reloadPeer(mail)
	if err != nil {
		// As at a start, this means that the data on disk is inconsistent.
		panic(errors.Annotatef(err, "machine: %s cannot be loaded again", old))
	}
	old.ending = true // it may still be in a list of this round
	m.updateMemory(old)
	m.withdraw(old) // readers saw a state that was not yet durable: the new node may be in an earlier term
	p.view, p.ticks, p.members, p.contact = &RegionView{}, old.ticks, old.members, old.contact
	p.damage.reason, p.damage.stuck, p.damage.term = old.damage.reason, old.damage.stuck, old.damage.term
	p.heal.hasPermit, p.heal.differsAt, p.heal.reported = old.heal.hasPermit, old.heal.differsAt, old.heal.reported
	p.confirm = old.confirm
	m.peers[p.regionID] = p
	m.awake = append(m.awake, p)
	if old.damage.renewed { // another region may take over a part of the former range from here on
		m.effects.Mail = append(m.effects.Mail,
			Addressed{Store: true, Mail: regionChanged{Region: p.region, Into: p.merge.state.GetTarget().GetId()}})
	}
	p.hibernation.listed = true
	if p.merge.yielded = old.merge.yielded; old.merge.yields { // the request to yield is not repeated
		m.handleCatchUp(apply.CatchUp{RegionID: p.regionID, PeerID: p.id, Index: old.merge.catchUp, Yield: true})
	}
	m.markDirty(p)
}

func (m *RaftMachine) reloadPeer(mail Reloaded) (*peer, error) {
	if mail.Restored.Region != nil {
		mail.Restored.PeerID = mail.PeerID
		return m.restore(mail.Restored)
	}
	p := &peer{regionID: mail.RegionID, id: mail.PeerID, region: &metapb.Region{Id: mail.RegionID}, log: &peerLog{}}
	if mail.State != nil {
		p.log.initial = *mail.State.HardState
		p.log.initial.Commit = 0
	}
	return p, m.start(p, m.heldBefore())
}
