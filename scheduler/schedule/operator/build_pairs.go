package operator

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// pairByLocation orders the new peers, each of which replaces the removed peer at its position. Each is the
// one that is farthest from the voters that remain at that time. So a region that has its voters in different
// zones before and after the change has them in different zones in between.
func (b *builder) pairByLocation() {
	if b.opts.Distance == nil {
		return
	}
	var voters []uint64
	for _, p := range settled(b.r) {
		if p.Role == metapb.PeerRole_Voter {
			voters = append(voters, p.StoreId)
		}
	}
	for i := range min(len(b.add), len(b.remove)) {
		voters = slices.DeleteFunc(voters, func(store uint64) bool { return store == b.remove[i].StoreId })
		if b.add[i].Role != metapb.PeerRole_Voter {
			continue
		}
		distance := func(p *metapb.Peer) float64 { return b.opts.Distance(b.r, p.StoreId, voters) }
		for k := i + 1; k < len(b.add); k++ {
			if b.add[k].Role == metapb.PeerRole_Voter && distance(b.add[k]) > distance(b.add[i]) {
				b.add[i], b.add[k] = b.add[k], b.add[i]
			}
		}
		voters = append(voters, b.add[i].StoreId)
	}
}

// replacesAll reports whether a region has several peers, and each of them gives way to a new voter.
func (b *builder) replacesAll() bool {
	n := len(b.r.Meta.Peers)
	return n > 1 && len(b.remove) == n && len(b.add) == n && b.changedVoters() == 2*n
}

// inPairs replaces all peers, one after another. With joint consensus, the number of voters never changes. A
// fourth voter beside the one that it replaces would let the loss of their zone stop the region. The leader
// leaves last and its successor arrives first, if the locations allow it, so that one transfer is enough.
func (b *builder) inPairs() error {
	swapInto(b.remove, len(b.remove)-1, b.leader)
	swapInto(b.add, 0, b.opts.Lead)
	b.pairByLocation()
	added, removed := b.add, b.remove
	for i, old := range removed {
		b.add, b.remove = added[i:i+1], removed[i:i+1]
		change := b.single
		if b.opts.Joint && (old.StoreId != b.leader || b.stays()) {
			change = b.joint
		}
		if err := change(); err != nil {
			return err
		}
		if !contains(b.stableVoters, added[i].StoreId) {
			b.stableVoters = append(b.stableVoters, added[i].StoreId)
		}
	}
	return nil
}

// swapInto puts the peer on a store, if the list has one, at a position.
func swapInto(peers []*metapb.Peer, position int, store uint64) {
	if at := slices.IndexFunc(peers, func(p *metapb.Peer) bool { return p.StoreId == store }); at >= 0 {
		peers[at], peers[position] = peers[position], peers[at]
	}
}
