package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/pairlease"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/regionsize"
)

// leaderState is the state of a leader's regular work. Only a leader reports to the scheduler. It reports at
// once when it becomes leader, when the members change, and when a member stops answering or answers again;
// otherwise every RegionHeartbeatTicks.
type leaderState struct {
	reportNow bool
	// reported is the term of the last report. pending and down are the numbers of pending and down peers in
	// it.
	reported      uint64
	pending, down int
	// reportedSize is the region's size in the last report, or zeros if it was not known.
	reportedSize regionsize.Size
	// leadsSince is the tick at which this peer began to lead in that term.
	leadsSince uint64
	// extension is what pair leases add to this leader's lease (pair_lease.go).
	extension *pairlease.Extension
	// former describes the followers that this peer had when its last leadership ended.
	former pairlease.Followers
}

func (s *leaderState) busy(p *peer) bool {
	return p.isLeader() && (s.reportNow || s.pending > 0 || p.applied.Term != p.term())
}

// checkReport runs at each tick of a leader, and decides whether a report is due.
func (p *peer) checkReport(r *round) {
	if p.every(r.cfg.RegionHeartbeatTicks) {
		p.leading.reportNow = true
	}
	if p.leading.pending > 0 && p.leading.pending != len(p.pendingPeers()) ||
		p.leading.down != len(p.downPeers(r)) {
		p.leading.reportNow = true
	}
}

// reportChange reports to the scheduler if something has changed. It reports a change of peers only when raft
// would accept another one: the scheduler may answer with its next step, and repeats a rejected step only
// seconds later.
func (p *peer) reportChange(r *round) {
	if !p.isLeader() || p.removed || p.applied.Term != p.term() || p.node.ChangeHeld() {
		return
	}
	if !p.leading.reportNow && p.leading.reported == p.term() {
		return
	}
	if p.leading.reported != p.term() {
		p.leading.leadsSince = p.ticks
	}
	pending, down := p.pendingPeers(), p.downPeers(r)
	p.leading.reportNow, p.leading.reported, p.leading.pending, p.leading.down = false, p.term(), len(pending), len(down)
	p.leading.reportedSize = p.size.Now()
	r.effects.Ask = append(r.effects.Ask, RegionHeartbeat{
		Known: p.size.Known(), Size: p.leading.reportedSize.Bytes, Keys: p.leading.reportedSize.Keys,
		Region: p.region, Leader: p.self(r.cfg.StoreID), Term: p.term(), Pending: pending, Down: down,
	})
}

// pendingPeers returns the peers that need entries which the log no longer has. After a report of a
// down or pending peer, it also returns those that lack many entries: a peer that answers again after an
// outage cannot replace another one at once.
func (p *peer) pendingPeers() []*metapb.Peer {
	progress := p.node.GetProgress()
	needed := p.log.truncated.Index
	if p.leading.down+p.leading.pending > 0 && p.applied.Index > maxTransferLag {
		needed = max(needed, p.applied.Index-maxTransferLag)
	}
	var pending []*metapb.Peer
	for _, q := range p.region.Peers {
		if pr, ok := progress[q.Id]; ok && q.Id != p.id && pr.Match < needed {
			pending = append(pending, q)
		}
	}
	return pending
}

// downAfter is the number of election timeouts after which a silent peer is reported as down.
const downAfter = 5

// downPeers returns the peers that have not answered for a long time while this peer led.
func (p *peer) downPeers(r *round) []DownPeer {
	var down []DownPeer
	for _, q := range p.region.Peers {
		if silent := p.followerSilence(r, q.Id); q.Id != p.id && silent > downAfter*uint64(r.cfg.ElectionTicks) {
			down = append(down, DownPeer{Peer: q, Ticks: silent})
		}
	}
	return down
}

func (m *RaftMachine) handleResend() {
	for _, p := range m.peers.all() {
		p.leading.reportNow = true
		m.peers.list(p)
	}
}
