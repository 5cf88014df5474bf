package sim

import (
	"bytes"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

// Regions split at any keys and merge again, independent of their size. Key selects the region. A request may
// be rejected or have no effect.

func regionNemeses() []nemesis {
	return []nemesis{
		{name: "split", every: 4 * time.Second, draw: drawSplit, do: doSplit, aimed: true},
		{name: "merge", every: 3 * time.Second, draw: drawMerge, do: doMerge, aimed: true},
	}
}

// drawSplit draws a split at one or several of the keys in use. Amount in [0, 1) selects them.
func drawSplit(d *draft) Step {
	s := Step{How: "one", Amount: d.rng.Float64()}
	if d.rng.IntN(4) == 0 {
		s.How = "batch"
	}
	return s
}

func doSplit(c *Cluster, s Step) (func(), bool) {
	v, at := c.leadership([]byte(s.Key))
	if v == nil || !at.runs() {
		return nil, false
	}
	keys := c.storedKeys(v.Region)
	if len(keys) > 0 && bytes.Equal(keys[0], v.Region.StartKey) {
		keys = keys[1:]
	}
	if len(keys) == 0 {
		return nil, false
	}
	from := int(s.Amount * float64(len(keys)))
	chosen := keys[from : from+1]
	if s.How == "batch" {
		for i := from + 3; i < len(keys) && len(chosen) < 4; i += 3 {
			chosen = append(slices.Clip(chosen), keys[i])
		}
	}
	at.order(v.Region, &pdpb.RegionHeartbeatResponse{SplitRegion: &pdpb.SplitRegion{
		Policy: pdpb.CheckPolicy_USEKEY,
		Keys:   chosen,
	}})
	return nil, true
}

// drawMerge draws a merge of the region with its right or left neighbour. Both must be on the same stores: if
// they are not, the region's peers are moved first, which takes part of the time For.
func drawMerge(d *draft) Step {
	return Step{How: pick(d.rng, "right", "left"), Amount: d.rng.Float64(), For: d.between(time.Second, 10*time.Second)}
}

func doMerge(c *Cluster, s Step) (func(), bool) {
	m := &merging{c: c, step: s}
	if !m.advance() {
		return nil, false
	}
	return func() { m.over = true }, true
}

// merging merges a region into its neighbour.
type merging struct {
	c    *Cluster
	step Step
	over bool
}

const mergeStepInterval = 300 * time.Millisecond

// advance performs the next step: it moves a peer of the source or requests the merge, and then schedules
// itself again. It returns false if a region has no reachable leader.
func (m *merging) advance() bool {
	c := m.c
	if m.over || c.w.Halted() {
		return false
	}
	source, at := c.leadership([]byte(m.step.Key))
	if source == nil || !at.runs() {
		return false
	}
	target := c.neighbour(source.Region, m.step.How == "right")
	if target == nil || c.divides(source.Region, target.Region) {
		return false
	}
	if region.IsJoint(source.Region) || region.IsJoint(target.Region) {
		// a joint configuration ends soon
	} else if stray, missing := strays(source.Region, target.Region); stray != nil && missing != 0 {
		if c.storeWith(missing) != nil && c.canLoseVoter(source.Region, stray) {
			c.movePeer(source, at, stray, missing)
		}
	} else {
		at.order(source.Region, &pdpb.RegionHeartbeatResponse{Merge: &pdpb.Merge{Target: target.Region}})
	}
	c.w.After(mergeStepInterval, func() { m.advance() })
	return true
}

// neighbour returns the region that begins where r ends, or ends where r begins, in its leader's view. It
// returns nil if there is none or it has no leader.
func (c *Cluster) neighbour(r *metapb.Region, right bool) *machine.RegionView {
	if right {
		if len(r.EndKey) == 0 {
			return nil
		}
		v, _ := c.leadership(r.EndKey)
		return v
	}
	if len(r.StartKey) == 0 {
		return nil
	}
	before := slices.Clone(r.StartKey)
	if last := len(before) - 1; before[last] > 0 {
		before[last]--
		before = append(before, 0xff)
	} else {
		before = before[:last]
	}
	v, _ := c.leadership(before)
	if v == nil || !bytes.Equal(v.Region.EndKey, r.StartKey) {
		return nil
	}
	return v
}

// strays returns a peer of r on a store without a peer of other, and a store that has a peer of other but
// none of r. The results are nil and 0 if there are none.
func strays(r, other *metapb.Region) (stray *metapb.Peer, missing uint64) {
	for _, p := range r.Peers {
		if region.FindPeerOn(other, p.StoreId) == nil {
			stray = p
		}
	}
	for _, p := range other.Peers {
		if region.FindPeerOn(r, p.StoreId) == nil {
			missing = p.StoreId
		}
	}
	return stray, missing
}
