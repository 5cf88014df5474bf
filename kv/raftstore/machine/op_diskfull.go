package machine

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
	"github.com/shoal-kv/shoal/proto/region"
)

// A store on a full disk cannot even delete, so it stops accepting data while some space is left. Its shell
// reports how full the disk is (Store.SetDisk), and every raft message contains this for the other stores.
//
// AlmostFull   The reserve begins. A leader rejects writes that add data, with DiskFullError, and the store
//              rejects snapshots, except small and urgent ones (package diskspace). Reads, deletes,
//              compactions of the log and of the tables, and changes of members continue, because they free
//              space.
// AlreadyFull  The remaining space is for deletes: a follower also drops appends that add data. Raft sends
//              them again.
//
// Not every write with a put adds data. For example, a transaction's commit record removes a lock, and the
// deletes of others may wait for that. The entry does not show this, so the proposer determines up to which
// disk usage its write is allowed (Proposal.AllowedOn).
//
// A region with one full follower of three still accepts writes. If the voters that answer and have room are
// no quorum, the leader rejects writes although its own disk has room, because these writes would use up the
// space that the full stores need for deletes. But its log may already have such writes, and nothing after
// them can be committed, not even a new leader's first entry, on which all reads depend. So the leader then
// marks its appends and snapshots, and a full follower uses its reserve for them, up to a limit.

// DiskUsage informs every RaftMachine how full the store's disk is.
type DiskUsage struct {
	Usage disk_usage.DiskUsage
	// Spare is the number of bytes that entries may take from now on although the disk is full.
	Spare uint64
	// Limited is set if the disk could fill up before the next DiskUsage. Room is then the space until it is
	// full.
	Limited bool
	Room    uint64
}

// allowance limits the data that followers accept between two measurements of a disk with little space. A
// follower that catches up would otherwise fill the whole reserve before the store notices.
type allowance struct {
	limited bool
	// bytes is what may still be accepted. The last entry may exceed it, so that entries of any size pass.
	bytes int64
}

// copies is the number of places on disk that an entry's data occupies at once: the raft log, the data
// engine's log, and its tables.
const copies = 3

// allow sets the allowance for a disk with this much room. Entries that are not applied yet will take a part.
func (m *RaftMachine) allow(own DiskUsage) {
	if m.allowance = (allowance{limited: own.Limited}); !own.Limited {
		return
	}
	room := int64(own.Room)
	for _, id := range m.order {
		if p := m.peers[id]; p.applied.Index < p.log.last.Index {
			room -= copies * int64(p.log.bytes.after(p.applied.Index))
		}
	}
	m.allowance.bytes = max(1, room/(copies+1))
}

func (DiskUsage) IsMail() {}

// diskUsages contains the stores, including this one, whose disk is almost full or full.
type diskUsages map[uint64]disk_usage.DiskUsage

func (d diskUsages) set(store uint64, u disk_usage.DiskUsage) {
	if u == disk_usage.DiskUsage_Normal {
		delete(d, store)
		return
	}
	d[store] = u
}

// setOwnUsage records how full this store's disk is. A change wakes all hibernating peers, because the other
// stores learn of it from the heartbeats of this store's leaders, and from the answers to those of other
// leaders.
func (m *RaftMachine) setOwnUsage(own DiskUsage) {
	m.reserve = own.Spare
	m.allow(own)
	if m.fullDisks[m.cfg.StoreID] == own.Usage {
		return
	}
	m.fullDisks.set(m.cfg.StoreID, own.Usage)
	for _, id := range m.order {
		if p := m.peers[id]; p.hibernation.asleep {
			m.markDirty(p)
		}
	}
}

// handleDiskUsage records the disk usage of a message's sender.
func (m *RaftMachine) handleDiskUsage(msg *raft_serverpb.RaftMessage) {
	hasUsage := msg.Message != nil || storemsg.IsBundle(msg)
	if hasUsage && (msg.DiskUsage != disk_usage.DiskUsage_Normal || len(m.fullDisks) > 0) {
		m.fullDisks.set(msg.FromPeer.GetStoreId(), msg.DiskUsage)
	}
}

// checkRoom rejects a write that adds data if too few of the region's stores have room for it. allowed is the
// highest usage of a disk that has room for this write.
func (m *RaftMachine) checkRoom(p *peer, c *entry.Part, allowed disk_usage.DiskUsage) error {
	if len(m.fullDisks) == 0 || allowed == disk_usage.DiskUsage_AlreadyFull || !addsData(c) {
		return nil
	}
	var full []uint64
	for _, q := range p.region.Peers {
		if q.Role != metapb.PeerRole_Learner && m.fullDisks[q.StoreId] > allowed {
			full = append(full, q.StoreId)
		}
	}
	if len(full) == 0 || m.fullDisks[m.cfg.StoreID] <= allowed && m.quorumHasRoom(p, allowed, 0) {
		return nil
	}
	return &region.DiskFullError{RegionID: p.regionID, StoreIDs: full}
}

// rejectWithoutRoom rejects a waiting write if disks have filled up since it was admitted.
func (m *RaftMachine) rejectWithoutRoom(p *peer, pr *Proposal) bool {
	err := m.checkRoom(p, &pr.Part, pr.AllowedOn)
	if err != nil {
		m.reply(pr.Done, err)
	}
	return err != nil
}

// quorumHasRoom reports whether this peer and the voters that answer, and whose disk usage is at most
// allowed, are enough to commit, in both halves of a joint configuration. The peer except does not count.
func (m *RaftMachine) quorumHasRoom(p *peer, allowed disk_usage.DiskUsage, except uint64) bool {
	cs := rules.ConfStateOf(p.region)
	for _, voters := range [][]uint64{cs.Voters, cs.VotersOutgoing} {
		able := 0
		for _, id := range voters {
			q := region.FindPeer(p.region, id)
			if id == p.id || id != except && m.fullDisks[q.StoreId] <= allowed && m.answers(p, q) {
				able++
			}
		}
		if len(voters) > 0 && able <= len(voters)/2 {
			return false
		}
	}
	return true
}

// needsReserve reports whether a message has data that a full store would reject, although the region has no
// quorum without that store.
func (m *RaftMachine) needsReserve(p *peer, msg *raft_serverpb.RaftMessage) bool {
	usage, kind := m.fullDisks[msg.ToPeer.StoreId], msg.Message.MsgType
	rejected := usage == disk_usage.DiskUsage_AlreadyFull && kind == eraftpb.MessageType_MsgAppend &&
		len(msg.Message.Entries) > 0 || usage != disk_usage.DiskUsage_Normal && kind == eraftpb.MessageType_MsgSnapshot
	return rejected && !m.quorumHasRoom(p, disk_usage.DiskUsage_AlmostFull, msg.ToPeer.Id)
}

// onFullDisk reports whether one of a region's stores has no room for data.
func (m *RaftMachine) onFullDisk(p *peer) bool {
	return len(m.fullDisks) > 0 && slices.ContainsFunc(p.region.Peers, func(q *metapb.Peer) bool {
		return m.fullDisks[q.StoreId] != disk_usage.DiskUsage_Normal
	})
}

// hasRoomFor reports whether this store has room for a new entry. needed is set if the region has no quorum
// without this store.
func (m *RaftMachine) hasRoomFor(e *eraftpb.Entry, needed bool) bool {
	full := m.fullDisks[m.cfg.StoreID] == disk_usage.DiskUsage_AlreadyFull
	if !full && !m.allowance.limited || e.EntryType != eraftpb.EntryType_EntryNormal || !entryAddsData(e.Data) {
		return true
	}
	size := uint64(len(e.Data))
	if !full {
		allowed := m.allowance.bytes > 0
		m.allowance.bytes -= int64(size)
		return allowed
	}
	if !needed || size > m.reserve {
		return false
	}
	m.reserve -= size
	return true
}

func entryAddsData(payload []byte) (adds bool) {
	err := entry.Decode(payload, func(c entry.Part) error {
		adds = adds || addsData(&c)
		return nil
	})
	return adds && err == nil
}

// addsData reports whether a part has puts. It returns false for a part that cannot be decoded, which
// the apply machine rejects.
func addsData(c *entry.Part) (adds bool) {
	switch c.Kind {
	case entry.Ingest:
		return true
	case entry.Write:
		err := entry.DecodeOps(c.Body, func(op entry.Op, _ engine.CF, _, _ []byte) error {
			adds = adds || op == entry.Put
			return nil
		})
		return adds && err == nil
	case entry.Expire, entry.CompactLog, entry.ChangePeer, entry.Split, entry.PrepareMerge,
		entry.CommitMerge, entry.RollbackMerge, entry.ComputeHash, entry.VerifyHash:
	}
	return false
}
