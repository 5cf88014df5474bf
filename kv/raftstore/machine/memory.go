package machine

import (
	"slices"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/diskbudget"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// entryMemory is the common memory budget for the entries of all peers of a store. These are the entries that
// wait for the log writer or the apply machine, whose queues refer to them, and those that a slow follower
// may need. The machines share the budget: with a fixed part for each, a hot region could use only that part.
//
// A peer without work for an election timeout keeps no entry that is also on disk. If the budget is nearly
// used up, the other peers release such entries too, in the order in which they began to hold some, and
// followers then read them from disk. Unapplied entries cannot be released. So while the budget is exceeded,
// a peer that has committed entries to apply accepts no new ones, and the leader sends them again. A peer
// that has applied everything that it knows to be committed accepts more. Otherwise there could be deadlocks:
// a new leader commits its predecessor's entries only together with one of its own, and a region may wait
// until another one has applied a merge.
//
// A leader's proposals are not limited here. The router limits the writes that wait for an answer.
type entryMemory struct {
	*round
	disks *diskbudget.Budget

	// bytes are those of this machine, and total those of all machines of the store.
	bytes uint64
	total *atomic.Uint64
	// holders are the peers with entries in memory, in the order in which they began to hold some.
	holders []*peer
}

// heldEntries is a peer's part of the budget. listed is true if the peer is among the holders.
type heldEntries struct {
	bytes  uint64
	listed bool
}

func (em *entryMemory) used() uint64 { return em.bytes }

// update recounts a peer's part of the budget.
func (em *entryMemory) update(p *peer) {
	now := p.node.EntryBytes() + p.log.windowBytes
	if p.ending {
		now = 0
		if p.memory.listed { // the list must not keep the peer in memory
			p.memory.listed = false
			em.holders = slices.DeleteFunc(em.holders, func(q *peer) bool { return q == p })
		}
	}
	if change := now - p.memory.bytes; change != 0 {
		em.bytes += change
		em.total.Add(change)
	}
	p.memory.bytes = now
	if now > 0 && !p.memory.listed {
		p.memory.listed = true
		em.holders = append(em.holders, p)
	}
}

// overBudget reports whether the entries exceed the budget.
func (em *entryMemory) overBudget() bool {
	return em.cfg.Raft.MaxMemory > 0 && em.total.Load() > em.cfg.Raft.MaxMemory
}

// evict releases entries that are also on disk, until an eighth of the budget is free or no more can be
// released. Without that room, each round of one machine would exceed the budget for a moment, and the
// followers of the other machines would drop their appends meanwhile.
func (em *entryMemory) evict() {
	most := em.cfg.Raft.MaxMemory - em.cfg.Raft.MaxMemory/8
	for n := len(em.holders); n > 0 && most > 0 && em.total.Load() > most; n-- {
		p := em.holders[0]
		em.holders[0] = nil
		em.holders = em.holders[1:]
		p.memory.listed = false
		p.dropEntries()
		em.update(p)
	}
}

// dropEntries releases a peer's entries that are also on disk.
func (p *peer) dropEntries() {
	p.node.Evict()
	if !p.log.wanted.asked {
		p.log.keep(nil)
	}
}

// dropIfIdle releases the entries of a peer once it has had no work for an election timeout.
func (em *entryMemory) dropIfIdle(p *peer) {
	if p.reaches(p.hibernation.busyAt + uint64(em.cfg.ElectionTicks)) {
		p.dropEntries()
		em.update(p)
	}
}

// admitEntries returns an append without the entries for which there is no room, or false if none is left.
// While the budget is exceeded and the peer has committed entries to apply, it drops all new entries. If the
// disk is full, it drops all entries from the first one on that has no room (package diskbudget). Entries
// that the peer already has stay in the message and are acknowledged. Otherwise the leader might never learn
// that it can commit them.
func (em *entryMemory) admitEntries(p *peer, env *raft_serverpb.RaftMessage) (eraftpb.Message, bool) {
	msg, log := env.Message, p.node.Raft.RaftLog
	own := *msg
	noMemory := em.overBudget() && p.applied.Index < log.Committed()
	if len(msg.Entries) == 0 || msg.MsgType != eraftpb.MessageType_MsgAppend || !noMemory && em.disks.Unlimited() {
		return own, true
	}
	n, last, needed := 0, log.LastIndex(), storemsg.NeedsReserve(env)
	for _, e := range msg.Entries {
		if e.Index > last && (noMemory || !em.disks.TakeRoom(e, needed)) {
			break
		}
		n++
	}
	own.Entries = msg.Entries[:n:n]
	return own, n > 0
}
