package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// Initialization of split regions: a region that a split has created on this store gets its peer.
//
// check  handleRegionSplit, in the StoreMachine: the index receives all parts at once. A region whose peer is
//        already destroyed on this store gets none (S5: a removed peer must not return).
// after  handleInitSplitPeer creates the peer, or gives the region to an existing peer without data, whose
//        term and vote remain valid. If there is a newer peer, it stays, and the split's data for its
//        predecessor is deleted. Messages that arrived before the split are delivered now (S6: the region
//        would otherwise wait for an election timeout). Clients that learn of the new region first ask the
//        store of the split region's leader, so the new peer there leads at once (initLeader).

// earlyMessages are the first messages for peers whose range still belongs to another region on this store.
// Most of them come from the peers of a region that a split has created, on stores that applied the split
// earlier.
type earlyMessages struct{ kept []*raft_serverpb.RaftMessage }

// maxEarly and maxEarlyPerRegion limit the number of early messages. The oldest are dropped first.
const (
	maxEarly          = 256
	maxEarlyPerRegion = 8
)

func (e *earlyMessages) keep(msg *raft_serverpb.RaftMessage) {
	oldest, n := 0, 0
	for i, k := range e.kept {
		if isLaterHeartbeat(msg, k) {
			e.kept[i] = msg
			return
		}
		if k.RegionId == msg.RegionId {
			if n == 0 {
				oldest = i
			}
			n++
		}
	}
	if n >= maxEarlyPerRegion {
		e.kept = append(e.kept[:oldest], e.kept[oldest+1:]...)
	} else if len(e.kept) >= maxEarly {
		e.kept = append(e.kept[:0], e.kept[1:]...)
	}
	e.kept = append(e.kept, msg)
}

// isLaterHeartbeat reports whether a heartbeat replaces an earlier one of the same leader, because the answer
// to it confirms both. A leader that serves reads sends many heartbeats, which must not displace its first
// append.
func isLaterHeartbeat(msg, before *raft_serverpb.RaftMessage) bool {
	const beat = eraftpb.MessageType_MsgHeartbeat
	return msg.Message.GetMsgType() == beat && before.Message.GetMsgType() == beat && msg.RegionId == before.RegionId &&
		msg.FromPeer.GetId() == before.FromPeer.GetId() && msg.ToPeer.GetId() == before.ToPeer.GetId() &&
		msg.Message.Term >= before.Message.Term
}

// take removes and returns the messages for a region.
func (e *earlyMessages) take(regionID uint64) (found []*raft_serverpb.RaftMessage) {
	rest := e.kept[:0]
	for _, k := range e.kept {
		if k.RegionId == regionID {
			found = append(found, k)
		} else {
			rest = append(rest, k)
		}
	}
	clear(e.kept[len(rest):])
	e.kept = rest
	return found
}

// handleRegionSplit changes all ranges of a split at once (S3, S4: ranges must never overlap, and the map of
// regions must match them).
func (m *StoreMachine) handleRegionSplit(round *Effects, mail regionSplit) {
	divided := mail.Regions[len(mail.Regions)-1]
	if _, ok := m.present[divided.Id]; ok {
		m.index.Put(divided)
	}
	for _, r := range mail.Regions[:len(mail.Regions)-1] {
		m.beginRegion(round, r, mail.Campaign, mail.Lead)
	}
}

// beginRegion gives a region whose log begins on this store its peer.
func (m *StoreMachine) beginRegion(round *Effects, r *metapb.Region, campaign, lead bool) {
	self := region.FindPeerOn(r, m.storeID).GetId()
	early := m.early.take(r.Id)
	if t, ok := m.tombstones[r.Id]; ok && t.PeerID >= self {
		if _, exists := m.present[r.Id]; !exists {
			round.Views = append(round.Views, &RegionView{Region: r, PeerID: self, Gone: true}) // see expectPeers
		}
		return // the peer was destroyed after the split, and its data deleted
	}
	m.index.Put(r)
	_, exists := m.present[r.Id]
	if !exists {
		m.present[r.Id] = self
	}
	m.forward(round, r.Id, initSplitPeer{
		Region: r, PeerID: self, State: m.voteOnlyStates[r.Id], Existing: exists, Campaign: campaign, Lead: lead,
	})
	delete(m.voteOnlyStates, r.Id)
	for _, msg := range early {
		m.forward(round, r.Id, Step{msg})
	}
}

// forget removes a region from the index if the destroyed peer is the one that a split has created.
func (m *StoreMachine) forget(g peerDestroyed) {
	if e := m.index.Get(g.RegionID); e != nil && region.FindPeerOn(e.Region, m.storeID).GetId() == g.PeerID {
		m.index.Remove(g.RegionID)
	}
}

func (m *RaftMachine) handleInitSplitPeer(a initSplitPeer) {
	p := m.peers.find(a.Region.Id)
	switch {
	case p == nil && a.Existing: // destroyed in the meantime, with all data of the split
		m.effects.Views = append(m.effects.Views, &RegionView{Region: a.Region, PeerID: a.PeerID, Gone: true})
		return
	case p == nil:
		p = &peer{regionID: a.Region.Id}
		m.peers.add(p)
	case p.id > a.PeerID:
		m.applies.submit(p, apply.Work{PeerID: a.PeerID, Destroy: a.Region})
		return
	case p.ending:
		return
	case p.initialized() || p.snap.reserved || p.snap.installing:
		panic(errors.Errorf("machine: %s cannot become peer %d of %v, because it already has data", p, a.PeerID, a.Region))
	default:
		hs := p.node.Raft.HardState()
		a.State = &raft_serverpb.RaftLocalState{HardState: &hs}
	}
	p.initPeer(m.round, a)
	m.peers.markDirty(p)
}

// initPeer sets the peer's region, and creates a raft node that begins at the region's first index.
func (p *peer) initPeer(r *round, a initSplitPeer) {
	if p.snap.offered != nil {
		r.dropReceived(p.regionID, snapshotEntryID(p.snap.offered.Message.Snapshot))
		p.snap.offered = nil
	}
	state, at := InitialState(a.State), logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	p.id, p.region, p.applied = a.PeerID, a.Region, at
	p.log = &peerLog{initial: *state.HardState, truncated: at, last: at, start: at, conf: *rules.ConfStateOf(a.Region)}
	if err := p.start(r, r.heldAfter(a.State)); err != nil {
		panic(err) // all peers use the same configuration
	}
	p.persist.given++
	p.persist.base = p.persist.given
	task := LogWrite{PeerID: p.id, Number: p.persist.given}
	task.RegionID, task.State, task.Sync = p.regionID, state, true
	r.effects.Write = append(r.effects.Write, task)
	if a.Campaign {
		p.initLeader(r, a.Lead)
	}
}

// initLeader makes the new peer on the store of the split region's leader the new region's leader.
//
// If that leader has proposed the split, the new peer leads without an election, in the term in which the new
// region's log begins. It is the only such peer: campaigns start later terms, and the split region had one
// leader in the term of the split's entry. After a restart the store can lead the split region only in a
// later term, so the new peer never leads its first term twice.
//
// If an earlier leader has proposed the split, that leader may have made its own new peer the leader. Then
// the new peer on this store campaigns, and requests wait for the result (electing.go).
func (p *peer) initLeader(r *round, first bool) {
	p.setTime(r.now)
	if first && p.node.LeadFirstTerm() {
		return
	}
	p.expectElection(r)
	p.node.CampaignWithoutPreVote() // if it does not campaign, an election timeout decides
}
