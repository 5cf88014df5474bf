package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// Recovery after a lost majority: one survivor becomes the region's only voter, with the log that it has.
// Entries that the other peers had acknowledged beyond that log are lost, and its uncommitted entries become
// committed. Only an administrator may request this, and must make sure that the lost stores never return.
//
// check    The peer and the epoch are the expected ones, and the peer hears from no leader.
// propose  Nothing, because there is no quorum. The request goes to the apply machine, with all entries that
//          are not applied.
// apply    First the entries, committed or not, under the epoch for which they were proposed: the lost peers
//          may have acknowledged them, and would have applied them like this. Under the new epoch, an ingest
//          or a split would be rejected, and then all later writes. There is one difference: a change of
//          peers never removes this one. Then the region gets one peer, durably, and an epoch so high that
//          every other survivor is removed. After a crash before that, the peer has applied more entries, and
//          the next request continues.
// after    Raft counts only the one voter, which elects itself. The scheduler learns that the region lacks
//          peers, and adds them as usual.
//
// The store may lack the tables of an ingest. Then the request is rejected, and the peer counts as damaged,
// so that the next plan prefers a survivor that has them. If there is none, the request can give up the
// ingest. The recovery does not repair other damage, but there is no better replica: the peer serves all
// readable data, until a read finds the damage again.

// Recover requests the recovery of a region (op_recover.go).
type Recover struct{ *apply.RecoverRequest }

func (Recover) IsMail() {}

// quietBeforeRecover is the number of election timeouts without a leader after which a region counts as lost.
const quietBeforeRecover = 2

func (m *RaftMachine) handleRecover(f *apply.RecoverRequest) {
	p := m.peers.find(f.RegionID)
	if p == nil || p.ending || p.removed {
		m.reply(f.Done, &region.NotFoundError{RegionID: f.RegionID})
		return
	}
	m.peers.markDirty(p)
	done, err := f.Judge(p.region)
	switch {
	case err != nil || done:
		m.reply(f.Done, err)
	case p.id != f.PeerID:
		m.reply(f.Done, &region.MismatchPeerIDError{Requested: f.PeerID, Actual: p.id})
	case p.isLeader() && f.GiveUp && p.damage.stuck: // it leads because no other peer has more data
		m.recoverPeer(p, f)
	case p.isLeader() || p.leader() != nil && p.leaderSilence(m.ticks) < uint64(quietBeforeRecover*m.cfg.ElectionTicks):
		m.reply(f.Done, errors.Errorf("region %d has a leader, or had one recently: it has not lost its majority", f.RegionID))
	case p.snap.installing || p.snap.reserved:
		m.reply(f.Done, errors.Errorf("region %d: peer %d is installing a snapshot, try again", f.RegionID, p.id))
	default:
		m.recoverPeer(p, f)
	}
}

// recoverPeer sends the request to the apply machine. All committed entries must be applied first, because a
// change of peers among them would change the epoch in the request.
func (m *RaftMachine) recoverPeer(p *peer, f *apply.RecoverRequest) {
	if p.applied.Index < p.node.Raft.RaftLog.Committed() && !p.damage.stuck {
		m.reply(f.Done, errors.Errorf("region %d: peer %d is still applying its log, try again", f.RegionID, p.id))
		return
	}
	entries, ok := p.node.TakeUnapplied()
	if !ok {
		m.reply(f.Done, errors.Errorf("region %d: peer %d is still writing its log, try again", f.RegionID, p.id))
		return
	}
	m.applies.submit(p, apply.Work{Entries: entries, Recover: f})
}

func (m *RaftMachine) afterRecover(p *peer, r *metapb.Region) {
	if err := p.node.ForceConf(rules.ConfStateOf(r)); err != nil {
		panic(err) // one voter is a valid configuration
	}
	p.noteDeparted(p.region, r)
	p.damage.reason, p.damage.stuck = "", false
	p.node.SetStall(m.stall.ofPeer(p))
	p.changeRegion(m.round, r, 0)
	if err := p.node.Campaign(); err != nil {
		panic(err) // Campaign never returns an error
	}
}
