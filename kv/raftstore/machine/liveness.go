package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// liveness tracks the stores that share regions with this one, and whether they are alive. Each store sends
// one small message in each interval to every other, for all of their regions, which may then hibernate
// (op_hibernate.go). The messages also carry the sender's condition (op_step_down.go). A store that neither
// hibernates nor has a scheduler sends none.
type liveness struct {
	cfg   Config
	ticks uint64
	// stores are the receivers, sorted. collected is the value of the index's Changes when they were listed.
	stores    []uint64
	collected uint64
	known     map[uint64]*storeLiveness
	// installingTicks is the number of ticks for which this store has installed snapshots without a pause.
	installingTicks int
	// advice is the last advice that the raft machines have received.
	advice leaderAdvice
}

// livenessPerTimeout is the number of liveness messages that a store sends in an election timeout.
const livenessPerTimeout = 3

type storeLiveness struct {
	heardAt uint64
	// bootID is 0 while the store is silent.
	bootID uint64
	// condition is from the store's last message, which arrived at conditionAt.
	condition   storemsg.Condition
	conditionAt Instant
	// aheadSince is the time since which the store has had the newer contact with a scheduler, or 0.
	aheadSince Instant
}

// WatchStores makes the machine inform the raft machines which stores are alive, and in which condition.
// The machine then needs a Tick in every interval.
func (m *StoreMachine) WatchStores(cfg Config) {
	m.liveness = &liveness{cfg: cfg, known: make(map[uint64]*storeLiveness)}
}

// handleStoreTick sends a liveness message to all neighbour stores, and detects those that have been silent
// for an election timeout.
func (m *StoreMachine) handleStoreTick(round *Effects, contact, now Instant) {
	n := m.liveness
	if n == nil || n.cfg.HibernateTicks == 0 && contact == 0 {
		return
	}
	n.ticks++
	own := n.tickCondition(len(m.reserved) > 0, contact, now)
	if n.ticks%uint64(max(1, n.cfg.ElectionTicks/livenessPerTimeout)) == 0 {
		if n.collected != m.index.Changes() {
			n.stores, n.collected = m.neighbours(), m.index.Changes()
		}
		for _, id := range n.stores {
			msg := &raft_serverpb.RaftMessage{FromPeer: &metapb.Peer{StoreId: m.storeID}, ToPeer: &metapb.Peer{StoreId: id}}
			storemsg.Liveness{BootID: n.cfg.bootID(), Condition: own}.Put(msg)
			round.Send = append(round.Send, msg)
		}
	}
	for _, id := range n.stores {
		if s := n.known[id]; s != nil && s.bootID != 0 && n.ticks-s.heardAt >= uint64(n.cfg.ElectionTicks) {
			s.bootID = 0
			round.Mail = append(round.Mail, Addressed{All: true, Mail: storeSilent{id}})
		}
	}
	n.advise(round, contact, now)
}

// handleStoreAliveMessage handles another store's liveness message.
func (m *StoreMachine) handleStoreAliveMessage(round *Effects, msg *raft_serverpb.RaftMessage, now Instant) {
	n, id := m.liveness, msg.FromPeer.GetStoreId()
	own, _ := storemsg.Decode(msg)
	alive, ok := own.(storemsg.Liveness)
	if n == nil || !ok || msg.ToPeer.GetStoreId() != m.storeID {
		return
	}
	s := n.known[id]
	if s == nil {
		s = new(storeLiveness)
		n.known[id] = s
	}
	s.heardAt, s.condition, s.conditionAt = n.ticks, alive.Condition, now
	if s.bootID != alive.BootID {
		s.bootID = alive.BootID
		round.Mail = append(round.Mail, Addressed{All: true, Mail: storeAlive{id, s.bootID}})
	}
}
