package machine

import (
	"github.com/pingcap/errors"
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

func (sn *snapshotter) handleInstallFailed(mail apply.InstallFailed) {
	p := sn.peers.live(mail.RegionID, mail.PeerID)
	if p == nil {
		return
	}
	p.snap.failed, p.snap.after = true, nil
	sn.dropReceived(p.regionID, p.snap.at)
	sn.tellStore(releaseRange{p.regionID})
	p.reload(sn.round)
}

func (p *peer) reloads() bool { return p.snap.failed || p.damage.renewed }

// reload starts the job once all writes of the peer are durable.
func (p *peer) reload(r *round) {
	if p.reloads() && p.persist.done == p.persist.given {
		r.run(Reload{RegionID: p.regionID, PeerID: p.id})
	}
}

func (m *RaftMachine) handleReloaded(mail Reloaded) {
	old := m.peers.live(mail.RegionID, mail.PeerID)
	if old == nil || !old.reloads() {
		return
	}
	m.writes.abandonCallers(old, old.notLeader())
	old.dropBuilt(m.round)
	m.leases.endHolds()
	p, err := m.reloadPeer(mail)
	if err != nil {
		// As at a start, this means that the data on disk is inconsistent.
		panic(errors.Annotatef(err, "machine: %s cannot be loaded again", old))
	}
	old.ending = true // it may still be in a list of this round
	m.memory.update(old)
	old.withdraw(m.round) // readers saw a state that was not yet durable: the new node may be in an earlier term
	p.ticks, p.members, p.contact = old.ticks, old.members, old.contact
	p.damage.reason, p.damage.stuck, p.damage.term = old.damage.reason, old.damage.stuck, old.damage.term
	p.heal.hasPermit, p.heal.differsAt, p.heal.reported = old.heal.hasPermit, old.heal.differsAt, old.heal.reported
	p.confirm = old.confirm
	m.peers.add(p)
	if old.damage.renewed { // another region may take over a part of the former range from here on
		m.tellStore(regionChanged{Region: p.region, Into: p.merge.state.GetTarget().GetId()})
	}
	if p.merge.yielded = old.merge.yielded; old.merge.yields { // the request to yield is not repeated
		m.merges.handleCatchUp(apply.CatchUp{RegionID: p.regionID, PeerID: p.id, Index: old.merge.catchUp, Yield: true})
	}
	m.peers.markDirty(p)
}

func (m *RaftMachine) reloadPeer(mail Reloaded) (*peer, error) {
	if mail.Restored.Region != nil {
		mail.Restored.PeerID = mail.PeerID
		return restorePeer(m.round, mail.Restored)
	}
	return emptyPeer(m.round, mail.RegionID, mail.PeerID, mail.State, m.heldBefore())
}
