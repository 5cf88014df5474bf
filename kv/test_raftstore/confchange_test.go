package test_raftstore

import (
	"math/rand/v2"
	"sync/atomic"

	"github.com/shoal-kv/shoal/proto/region"
)

// changePeersAtRandom repeatedly adds a peer on a random store, or removes the peer that the store has. It
// does not repeat a change that is rejected.
func (c *Cluster) changePeersAtRandom(stop *atomic.Bool) {
	rng := rand.New(rand.NewPCG(9, 4))
	for !stop.Load() {
		store := 1 + rng.Uint64N(stores)
		if r := c.randomRegion(); r != nil && !region.IsJoint(r) {
			if p := region.FindPeerOn(r, store); p == nil {
				_ = c.change(r, addPeer(c.AllocPeer(store)))
			} else if len(r.Peers) > 1 {
				_ = c.change(r, removePeer(p))
			}
		}
		pause(rng, 8)
	}
}
