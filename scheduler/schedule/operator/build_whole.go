package operator

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// ReplacementOrder returns a region's peers in the order in which Build replaces them if none stays. Each is
// replaced by the target at its position in the region's list. A caller that checks the locations in this
// order therefore knows every state in between. The leader comes last, because it hands over to a new peer.
func ReplacementOrder(r *cluster.Region) []*metapb.Peer {
	leads := func(p *metapb.Peer) bool { return p.StoreId == r.LeaderStore() }
	peers := slices.DeleteFunc(slices.Clone(r.Meta.Peers), leads)
	if leader := r.OnStore(r.LeaderStore()); leader != nil {
		peers = append(peers, leader)
	}
	return peers
}

// replacesAll reports whether a region has several peers, and each of them gives way to a new voter.
func (b *builder) replacesAll() bool {
	n := len(b.r.Meta.Peers)
	return n > 1 && len(b.remove) == n && len(b.add) == n && b.changedVoters() == 2*n
}

// inPairs replaces one peer after another. With joint consensus, the number of voters never changes. A
// fourth voter beside the one that it replaces would let the loss of their zone stop the region.
func (b *builder) inPairs() error {
	added, removed := b.add, b.remove
	for _, old := range ReplacementOrder(b.r) {
		at := slices.IndexFunc(removed, func(p *metapb.Peer) bool { return p.Id == old.Id })
		fresh := added[slices.Index(b.r.Meta.Peers, old)]
		b.add, b.remove = []*metapb.Peer{fresh}, removed[at:at+1]
		change := b.single
		if b.opts.Joint && (old.StoreId != b.leader || b.stays()) {
			change = b.joint
		}
		if err := change(); err != nil {
			return err
		}
		if !contains(b.stableVoters, fresh.StoreId) {
			b.stableVoters = append(b.stableVoters, fresh.StoreId)
		}
	}
	return nil
}
