package machine

import (
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// A leader needs more than its majority. Without a scheduler it gets no timestamps, so it closes none, and
// all change feeds of its region wait. Behind a backlog of snapshots, its writes wait for the apply worker.
// Raft notices neither, so stores report their condition to each other (liveness.go).
//
// compare  A timeout alone would make all stores pass their leaders around while the schedulers elect. So the
//          StoreMachine compares its last contact with that of each neighbour, and advises the raft machines.
// after    Each leader transfers its leadership to a store with a much newer contact, and rejects an order to
//          transfer it to a store with a backlog.

const (
	// contactLead is how much newer a neighbour's contact must be. It is the longest interval of store
	// heartbeats.
	contactLead = Instant(10 * time.Second)
	// contactGrace is how long the neighbour must keep this lead. After an outage of the schedulers, one store
	// is the first to reach them again, and it must not receive all leaders for that.
	contactGrace = Instant(4 * time.Second)
)

// leaderAdvice names the neighbours whose condition matters to this store's leaders.
type leaderAdvice struct {
	// connected reach a scheduler while this store does not. backlogged have a backlog of snapshots.
	connected, backlogged []uint64
}

func (leaderAdvice) IsMail() {}

// tickCondition counts a tick, and returns this store's condition. A single quick snapshot is no backlog:
// moving a region often ends with a transfer to the peer that has just installed it.
func (n *liveness) tickCondition(installing bool, contact, now Instant) storemsg.Condition {
	n.installingTicks++
	if !installing {
		n.installingTicks = 0
	}
	c := storemsg.Condition{Backlog: n.installingTicks > n.cfg.ElectionTicks}
	if contact != 0 {
		c.ContactAge = max(1, int64(now-contact))
	}
	return c
}

// isAhead reports whether a neighbour still reaches a scheduler, and did so long after this store's contact.
func (s *storeLiveness) isAhead(contact Instant) bool {
	age := Instant(s.condition.ContactAge)
	return s.bootID != 0 && contact != 0 && age != 0 && age < contactLead+contactGrace &&
		s.conditionAt-age >= contact+contactLead
}

// advise sends the raft machines an advice if it differs from the last one.
func (n *liveness) advise(round *Effects, contact, now Instant) {
	var next leaderAdvice
	for _, id := range n.stores {
		s := n.known[id]
		if s == nil {
			continue
		}
		switch {
		case !s.isAhead(contact):
			s.aheadSince = 0
		case s.aheadSince == 0:
			s.aheadSince = now
		case now-s.aheadSince >= contactGrace:
			next.connected = append(next.connected, id)
		}
		if s.bootID != 0 && s.condition.Backlog {
			next.backlogged = append(next.backlogged, id)
		}
	}
	if !slices.Equal(next.connected, n.advice.connected) || !slices.Equal(next.backlogged, n.advice.backlogged) {
		n.advice = next
		round.Mail = append(round.Mail, Addressed{All: true, Mail: next})
	}
}

// stepDownIfCutOff transfers all leaderships to stores that reach a scheduler. It runs at each tick, because
// a transfer may fail.
func (ho *handover) stepDownIfCutOff() {
	stores := ho.stores.betterConnected()
	if len(stores) == 0 {
		return
	}
	connected := func(q *metapb.Peer) bool { return mayLead(q) && slices.Contains(stores, q.StoreId) }
	for _, p := range ho.peers.all() {
		if p.isLeader() && !p.ending && !p.merge.yielded && slices.ContainsFunc(p.region.Peers, connected) {
			ho.peers.markDirty(p)
			ho.handOver(p, connected)
		}
	}
}
