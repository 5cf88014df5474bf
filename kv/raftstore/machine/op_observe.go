package machine

import "github.com/shoal-kv/shoal/kv/raftstore/machine/apply"

// An observer receives a region's writes from the apply machine, in the order of the log, on a leader or a
// follower. Change feeds need no other connection with consensus, because applied entries are the same on all
// replicas.
//
// begin    Router.Observe passes the request through the region's raft worker, which no longer delays the
//          region's writes (lazy_apply.go), to the apply machine. This returns the index after which it
//          reports every write (apply/op_observe.go).
// end      The apply machine ends the reports by itself when the region's version changes, or when its data
//          is replaced or deleted. The observer ends them otherwise.

// handleObserve neither wakes a hibernating peer nor waits for anything.
func (m *RaftMachine) handleObserve(o Observe) {
	work := apply.Work{RegionID: o.RegionID, Observe: &o.Observe}
	p := m.peers.find(o.RegionID)
	if p == nil {
		m.effects.Apply = append(m.effects.Apply, work) // the apply machine rejects it
		return
	}
	switch {
	case !o.End:
		p.observer = o.Observer
	case p.observer == o.Observer:
		p.observer = 0
	}
	m.applies.submit(p, work)
}
