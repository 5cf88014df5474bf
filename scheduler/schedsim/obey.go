package schedsim

import (
	"bytes"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"

	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// obey executes an order, if the region is still in the state that the scheduler expects.
func (c *Cluster) obey(command *operator.Order) {
	if c.cfg.LoseOrder != nil && c.cfg.LoseOrder(command) {
		return
	}
	c.at(roundTrip, func() {
		r := c.regions[command.Region]
		if r == nil || r.Leader != command.Leader.Id || !region.SameEpoch(r.Meta.RegionEpoch, command.Epoch) {
			return
		}
		if name, done := c.carryOut(r, command.Change); done {
			c.Orders[name]++
			c.reportIfThere(r)
		}
	})
}

func (c *Cluster) carryOut(r *Region, order operator.Change) (string, bool) {
	switch o := order.(type) {
	case operator.ChangePeer:
		return c.change(r, []operator.ChangePeer{o})
	case operator.ChangePeers:
		if len(o.Changes) == 0 {
			return "", false // regions leave joint configurations by themselves
		}
		name, ok := c.change(r, o.Changes)
		if ok && len(o.Changes) > 1 {
			name = "joint"
		}
		return name, ok
	case operator.LeadBy:
		if p := region.FindPeer(r.Meta, o.To.Id); p != nil && p.Role == metapb.PeerRole_Voter && c.stores[p.StoreId].Alive &&
			p.Id != r.Leader {
			r.Leader = p.Id
			r.Term++
			return "transfer", true
		}
	case operator.SplitRegion:
		return "split", c.split(r, o.Keys)
	case operator.MergeRegion:
		return "merge", c.merge(r, o.Target)
	}
	return "", false
}

// change makes either all of the changes or, if one is impossible, none.
func (c *Cluster) change(r *Region, changes []operator.ChangePeer) (name string, ok bool) {
	next := region.Clone(r.Meta)
	for _, change := range changes {
		p := region.FindPeer(next, change.Peer.GetId())
		switch change.Type {
		case eraftpb.ConfChangeType_RemoveNode:
			if p == nil || p.Id == r.Leader {
				return "", false
			}
			next.Peers = slices.DeleteFunc(next.Peers, func(q *metapb.Peer) bool { return q == p })
			r.caughtUp(p.Id)
			name = "remove"
		default:
			role := metapb.PeerRole_Voter
			if change.Type == eraftpb.ConfChangeType_AddLearnerNode {
				role = metapb.PeerRole_Learner
			}
			switch {
			case p != nil && p.Role == role, p == nil && region.FindPeerOn(next, change.Peer.StoreId) != nil, p != nil &&
				p.Id == r.Leader && role == metapb.PeerRole_Learner:
				return "", false
			case p != nil:
				*p = metapb.Peer{Id: p.Id, StoreId: p.StoreId, Role: role}
				name = "role"
			default:
				p = &metapb.Peer{Id: change.Peer.Id, StoreId: change.Peer.StoreId, Role: role}
				next.Peers = append(next.Peers, p)
				c.send(r, p)
				name = "add"
			}
		}
		next.RegionEpoch.ConfVer++
	}
	r.Meta = next
	return name, true
}

// send starts the transfer of the data to a new peer.
func (c *Cluster) send(r *Region, p *metapb.Peer) {
	s := c.stores[p.StoreId]
	if s.free.Before(c.now) {
		s.free = c.now
	}
	s.free = s.free.Add(roundTrip + time.Duration(float64(r.Load.Size)/c.cfg.Bandwidth*float64(time.Second)))
	r.pending = append(slices.Clip(r.pending), p)
	c.at(s.free.Sub(c.now), func() { c.arrive(r, p) })
}

// CompactLog removes entries of a leader's log that the region's peer on a store needs, so that the peer
// waits for a snapshot.
func (c *Cluster) CompactLog(id, store uint64) {
	r := c.regions[id]
	if p := region.FindPeerOn(r.Meta, store); p != nil && !r.isPending(p.Id) {
		c.send(r, p)
		c.report(r)
	}
}

// arrive ends the transfer of a snapshot. If the store rejects it, the leader sends it again and again.
func (c *Cluster) arrive(r *Region, p *metapb.Peer) {
	switch s := c.stores[p.StoreId]; {
	case !r.isPending(p.Id):
	case s.RefusesSnapshots:
		c.at(sendAgain, func() { c.arrive(r, p) })
	case s.Alive:
		r.caughtUp(p.Id)
		c.reportIfThere(r)
	}
}

func (r *Region) isPending(id uint64) bool {
	return slices.ContainsFunc(r.pending, func(q *metapb.Peer) bool { return q.Id == id })
}

// caughtUp removes a peer from the pending ones. It creates a new list, because heartbeats refer to the old
// one.
func (r *Region) caughtUp(id uint64) {
	r.pending = slices.DeleteFunc(slices.Clone(r.pending), func(q *metapb.Peer) bool { return q.Id == id })
}

// split creates a new region from each part except the last, which keeps the id.
func (c *Cluster) split(r *Region, keys [][]byte) bool {
	if len(keys) == 0 || r.merging {
		return false
	}
	ids, save, err := c.Term.Split(r.Meta, len(keys))
	for save != nil {
		c.save(save, nil)
		ids, save, err = c.Term.Split(r.Meta, len(keys))
	}
	if err != nil {
		return false
	}
	start, version := r.Meta.StartKey, r.Meta.RegionEpoch.Version+uint64(len(keys))
	load := r.Load
	load.Size /= uint64(len(keys) + 1)
	load.Keys /= uint64(len(keys) + 1)
	for i, key := range keys {
		if bytes.Compare(start, key) >= 0 {
			return false
		}
		m := region.Clone(r.Meta)
		m.Id, m.StartKey, m.EndKey, m.RegionEpoch.Version = ids[i].Region, start, key, version
		child := &Region{Meta: m, Term: 6, Load: load}
		for j, p := range m.Peers {
			if p.Id == r.Leader {
				child.Leader = ids[i].Peers[j]
			}
			p.Id = ids[i].Peers[j]
		}
		c.regions[m.Id] = child
		c.at(roundTrip, func() { c.beat(m.Id, true) })
		start = key
	}
	r.Meta = region.Clone(r.Meta)
	r.Meta.StartKey, r.Meta.RegionEpoch.Version, r.Load = start, version, load
	return true
}

// merge merges a region into its neighbour, if the neighbour is in the state that the scheduler expects.
func (c *Cluster) merge(r *Region, target *metapb.Region) bool {
	into := c.regions[target.Id]
	if r.merging || into == nil || !region.SameEpoch(into.Meta.RegionEpoch, target.RegionEpoch) || into.merging ||
		len(r.Meta.Peers) != len(into.Meta.Peers) {
		return false
	}
	for _, p := range r.Meta.Peers {
		if region.FindPeerOn(into.Meta, p.StoreId) == nil {
			return false
		}
	}
	m := region.Clone(into.Meta)
	switch {
	case bytes.Equal(r.Meta.EndKey, m.StartKey) && len(m.StartKey) > 0:
		m.StartKey = r.Meta.StartKey
	case bytes.Equal(m.EndKey, r.Meta.StartKey):
		m.EndKey = r.Meta.EndKey
	default:
		return false
	}
	r.merging = true
	m.RegionEpoch.Version = max(m.RegionEpoch.Version, r.Meta.RegionEpoch.Version) + 1
	into.Meta = m
	into.Load.Size += r.Load.Size
	into.Load.Keys += r.Load.Keys
	delete(c.regions, r.Meta.Id)
	c.at(roundTrip, func() { c.reportIfThere(into) })
	return true
}
