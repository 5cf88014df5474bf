// Package diskbudget (internal) decides which writes and entries the disks of a region have room for.
//
// A store on a full disk cannot even delete, so it stops accepting data while some space is left. Its shell
// reports how full the disk is (Store.SetDisk), and every raft message contains this for the other stores.
//
//   - AlmostFull: the reserve begins. A leader rejects writes that add data, with DiskFullError, and the
//     store rejects snapshots, except small and urgent ones (package diskspace). Reads, deletes, compactions
//     of the log and of the tables, and changes of members continue, because they free space.
//   - AlreadyFull: the remaining space is for deletes. A follower also drops appends that add data, and raft
//     sends them again.
//
// Not every write with a put adds data. For example, a transaction's commit record removes a lock, and the
// deletes of others may wait for that. The entry does not show this, so the proposer determines up to which
// disk usage its write is allowed (machine.Proposal.AllowedOn).
//
// A region with one full follower of three still accepts writes. If the voters that answer and have room are
// no quorum, the leader rejects writes although its own disk has room, because these writes would use up the
// space that the full stores need for deletes. But its log may already have such writes, and nothing after
// them can be committed, not even a new leader's first entry, on which all reads depend. So the leader then
// marks its appends and snapshots, and a full follower uses its reserve for them, up to a limit.
package diskbudget

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

// Budget knows how full the disks of all stores are, and how much this store may still accept.
type Budget struct {
	storeID uint64
	// full contains the stores, including this one, whose disk is almost full or full.
	full map[uint64]disk_usage.DiskUsage
	// limited and pool are those of the last measurement.
	limited bool
	pool    *Pool
}

// Pool is the room of one measurement. Each raft machine of a store adds its share, and then any of them may
// use all of it. Otherwise a hot region could use only the share of its own machine.
type Pool struct {
	// reserve is the unused part of the machines' Measurement.Spare.
	reserve atomic.Int64
	// allowance is the data that followers may still accept before the next measurement, if that is Limited. A
	// follower that catches up would otherwise fill the whole reserve before the store notices. The last entry
	// may exceed it, so that entries of any size pass, and the first one always passes: used is then set.
	allowance atomic.Int64
	used      atomic.Bool
}

// Measurement describes this store's disk. Spare and Room are the shares of one raft machine.
type Measurement struct {
	Usage disk_usage.DiskUsage
	// Spare is the number of bytes that entries may take from now on although the disk is full.
	Spare uint64
	// Limited is set if the disk could fill up before the next measurement. Room is then the space until it is
	// full.
	Limited bool
	Room    uint64
	// Pool is new for each measurement, and the same for all machines. It may be nil if there is only one.
	Pool *Pool
}

// Answers reports whether a leader has recently heard from another peer.
type Answers func(*metapb.Peer) bool

// New returns the budget of a store that knows of no full disk.
func New(storeID uint64) *Budget {
	return &Budget{storeID: storeID, full: make(map[uint64]disk_usage.DiskUsage), pool: new(Pool)}
}

// Usage returns how full a store's disk is.
func (b *Budget) Usage(storeID uint64) disk_usage.DiskUsage { return b.full[storeID] }

// SetUsage records how full a store's disk is.
func (b *Budget) SetUsage(storeID uint64, usage disk_usage.DiskUsage) {
	if usage == disk_usage.DiskUsage_Normal {
		delete(b.full, storeID)
		return
	}
	b.full[storeID] = usage
}

// copies is the number of places on disk that an entry's data occupies at once: the raft log, the data
// engine's log, and its tables.
const copies = 3

// Measured records the state of this store's disk, and reports whether its usage has changed. unapplied
// returns the size of the entries that are not applied yet, which will take a part of the room.
func (b *Budget) Measured(own Measurement, unapplied func() uint64) (changed bool) {
	b.pool, b.limited = cmp.Or(own.Pool, new(Pool)), own.Limited
	b.pool.reserve.Add(int64(own.Spare))
	if own.Limited {
		b.pool.allowance.Add((int64(own.Room) - copies*int64(unapplied())) / (copies + 1))
	}
	changed = b.full[b.storeID] != own.Usage
	b.SetUsage(b.storeID, own.Usage)
	return changed
}

// Unlimited reports whether all disks have room, so that no entry needs TakeRoom.
func (b *Budget) Unlimited() bool { return len(b.full) == 0 && !b.limited }

// CheckRoom rejects a write that adds data if too few of the region's stores have room for it. allowed is the
// highest usage of a disk that has room for this write.
func (b *Budget) CheckRoom(
	r *metapb.Region, self uint64, answers Answers, c *entry.Part, allowed disk_usage.DiskUsage,
) error {
	if len(b.full) == 0 || allowed == disk_usage.DiskUsage_AlreadyFull || !addsData(c) {
		return nil
	}
	var full []uint64
	for _, q := range r.Peers {
		if q.Role != metapb.PeerRole_Learner && b.full[q.StoreId] > allowed {
			full = append(full, q.StoreId)
		}
	}
	if len(full) == 0 || b.full[b.storeID] <= allowed && b.quorumHasRoom(r, self, answers, allowed, 0) {
		return nil
	}
	return &region.DiskFullError{RegionID: r.Id, StoreIDs: full}
}

// quorumHasRoom reports whether self and the voters that answer, and whose disk usage is at most allowed, are
// enough to commit, in both halves of a joint configuration. The peer except does not count.
func (b *Budget) quorumHasRoom(
	r *metapb.Region, self uint64, answers Answers, allowed disk_usage.DiskUsage, except uint64,
) bool {
	cs := rules.ConfStateOf(r)
	for _, voters := range [][]uint64{cs.Voters, cs.VotersOutgoing} {
		able := 0
		for _, id := range voters {
			q := region.FindPeer(r, id)
			if id == self || id != except && b.full[q.StoreId] <= allowed && answers(q) {
				able++
			}
		}
		if len(voters) > 0 && able <= len(voters)/2 {
			return false
		}
	}
	return true
}

// NeedsReserve reports whether a message has data that a full store would reject, although the region has no
// quorum without that store.
func (b *Budget) NeedsReserve(r *metapb.Region, self uint64, answers Answers, msg *raft_serverpb.RaftMessage) bool {
	usage, kind := b.full[msg.ToPeer.StoreId], msg.Message.MsgType
	rejected := usage == disk_usage.DiskUsage_AlreadyFull && kind == eraftpb.MessageType_MsgAppend &&
		len(msg.Message.Entries) > 0 || usage != disk_usage.DiskUsage_Normal && kind == eraftpb.MessageType_MsgSnapshot
	return rejected && !b.quorumHasRoom(r, self, answers, disk_usage.DiskUsage_AlmostFull, msg.ToPeer.Id)
}

// OnFullDisk reports whether one of a region's stores has no room for data.
func (b *Budget) OnFullDisk(r *metapb.Region) bool {
	return len(b.full) > 0 && slices.ContainsFunc(r.Peers, func(q *metapb.Peer) bool {
		return b.full[q.StoreId] != disk_usage.DiskUsage_Normal
	})
}

// RejectsData reports whether a replica's store is too full for entries with data.
func (b *Budget) RejectsData(r *metapb.Region, id uint64) bool {
	q := region.FindPeer(r, id)
	return q != nil && b.full[q.StoreId] == disk_usage.DiskUsage_AlreadyFull
}

// TakeRoom reports whether this store has room for a new entry, and counts the entry. needed is set if the
// region has no quorum without this store.
func (b *Budget) TakeRoom(e *eraftpb.Entry, needed bool) bool {
	full := b.full[b.storeID] == disk_usage.DiskUsage_AlreadyFull
	if !full && !b.limited || e.EntryType != eraftpb.EntryType_EntryNormal || !entryAddsData(e.Data) {
		return true
	}
	size := int64(len(e.Data))
	if !full {
		before, used := b.pool.allowance.Add(-size)+size, b.pool.used.Swap(true)
		return before > 0 || !used
	}
	for {
		reserve := b.pool.reserve.Load()
		if !needed || size > reserve {
			return false
		}
		taken := b.pool.reserve.CompareAndSwap(reserve, reserve-size)
		if taken {
			return true
		}
	}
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
