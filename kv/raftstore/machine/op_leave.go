package machine

import "github.com/shoal-kv/shoal/raft"

// Before a store stops, it transfers the leadership of its regions, so that clients continue at once with
// another leader instead of waiting for an election.
//
// ask    Every raft machine of the store receives Leave.
// after  Each leader transfers its leadership (handOver), repeatedly until another peer takes over. If this
//        store becomes leader of a region in the meantime, it transfers that leadership too. Leave is
//        answered when another peer has taken over each region that this store led at the time of the
//        request, except regions without another voter that answers. It does not wait for regions that came
//        later: two stores that stop at the same time would otherwise transfer the same regions to each other
//        until both are gone.

// Leave makes a raft machine transfer the leadership of all regions that it leads, from now on. Done is
// called once.
type Leave struct{ Done func(error) }

func (Leave) IsMail() {}

func (ho *handover) isLeaving() bool { return ho.leaving }

func (ho *handover) handleLeave(mail Leave) {
	ho.leaving, ho.leaveCallers = true, append(ho.leaveCallers, mail.Done)
	for _, p := range ho.peers.all() {
		if p.mustLeave = p.isLeader(); p.mustLeave {
			ho.peers.markDirty(p)
		}
	}
	ho.handOverAll()
}

// handOverAll transfers the leadership of all regions of a leaving store. It runs at each tick, because a
// transfer may fail.
func (ho *handover) handOverAll() {
	if !ho.leaving {
		return
	}
	waiting := false
	for _, p := range ho.peers.all() {
		if !p.isLeader() || p.ending || p.merge.yielded {
			p.mustLeave = false
			continue
		}
		ho.handOver(p, nil)
		if p.node.Raft.LeadTransferee() != raft.None {
			ho.peers.markDirty(p)
		}
		waiting = waiting || p.mustLeave && ho.hasSuccessor(p)
	}
	if waiting {
		return
	}
	for _, done := range ho.leaveCallers {
		ho.reply(done, nil)
	}
	ho.leaveCallers = nil
}

// hasSuccessor reports whether another voter of a region answers, even if it cannot lead at the moment.
func (ho *handover) hasSuccessor(p *peer) bool {
	for _, q := range p.region.Peers {
		if mayLead(q) && p.answers(ho.round, q) {
			return true
		}
	}
	return false
}
