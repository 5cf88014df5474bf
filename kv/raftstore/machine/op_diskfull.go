package machine

import (
	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
)

// This file connects the peers with the budget of the disks (package diskbudget).

// DiskUsage informs every RaftMachine how full the store's disk is.
type DiskUsage diskbudget.Measurement

func (DiskUsage) IsMail() {}

// setOwnUsage records how full this store's disk is. A change wakes all hibernating peers, because the other
// stores learn of it from the heartbeats of this store's leaders, and from the answers to those of other
// leaders.
func (m *RaftMachine) setOwnUsage(own DiskUsage) {
	if m.disks.Measured(diskbudget.Measurement(own), m.unappliedBytes) {
		m.hibernator.wakeIf(func(*peer) bool { return true })
	}
}

func (m *RaftMachine) unappliedBytes() (bytes uint64) {
	for _, p := range m.peers.all() {
		if p.applied.Index < p.log.last.Index {
			bytes += p.log.bytes.after(p.applied.Index)
		}
	}
	return bytes
}

// handleDiskUsage records the disk usage of a message's sender.
func (m *RaftMachine) handleDiskUsage(msg *raft_serverpb.RaftMessage) {
	if msg.Message != nil {
		m.disks.SetUsage(msg.FromPeer.GetStoreId(), msg.DiskUsage)
	}
}

// checkRoom rejects a part that adds data if too few of the region's stores have room for it.
func (ps *proposer) checkRoom(p *peer, c *entry.Part, allowed disk_usage.DiskUsage) error {
	return ps.disks.CheckRoom(p.region, p.id, func(q *metapb.Peer) bool { return p.answers(ps.round, q) }, c, allowed)
}

// rejectWithoutRoom rejects a waiting write if disks have filled up since it was admitted.
func (ps *proposer) rejectWithoutRoom(p *peer, pr *Proposal) bool {
	err := ps.checkRoom(p, &pr.Part, pr.AllowedOn)
	if err != nil {
		ps.reply(pr.Done, err)
	}
	return err != nil
}
