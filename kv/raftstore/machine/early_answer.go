package machine

import (
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// A leader usually answers a write when it has applied it. In many regions, nearly every write then pays for
// an applied index in the engine, a report of the apply machine and a new view. So a thrifty store
// (thrifty.go) answers raw writes early, as soon as they are committed, and applies them later like a
// follower (lazy_apply.go). A committed write is durable, but three other things could go wrong (S29):
//
//   - The apply machine could reject the write. So the leader answers early only if it knows the state in
//     which the write will be applied: all earlier entries are applied, or are delayed plain writes.
//   - A read could miss the write. So the region's view shows that the engine lacks answered writes, and
//     reads then do not use the lease. They wait for the commit index (op_read.go), which ends the delay.
//     That is slower, so such a read pauses the region's early answers for Config.EarlyPause.
//   - A change feed on a follower could report a timestamp as resolved before it has delivered the write. So
//     a closed timestamp (package closed) names the last answered index if that is above the applied one.
//
// A region whose earlier entries are still in the apply machine answers in the usual way. So a slow engine
// still slows the writers down.

// earlyAnswers is the state of a peer's early answers.
type earlyAnswers struct {
	// index is the last entry that was answered early. shown is its copy for the peer's views, so that an answer
	// needs no new view. The first early answer creates it, and publishes a view anyway.
	index uint64
	shown *atomic.Uint64
	// pausedUntil is the time before which no further entry is answered early.
	pausedUntil Instant
}

func (e *earlyAnswers) advance(index uint64) {
	if e.shown == nil {
		e.shown = new(atomic.Uint64)
	}
	e.index = index
	e.shown.Store(index)
}

// lacksAnswered reports whether the engine may lack writes that this peer has answered.
func (p *peer) lacksAnswered() bool { return p.proposals.early.index > p.applied.Index }

// pauseEarlyAnswers is called for each read without a lease. Most of these have other causes, such as a new
// leader, and say nothing about the region's readers.
func (m *RaftMachine) pauseEarlyAnswers(p *peer) {
	if p.lacksAnswered() {
		p.proposals.early.pausedUntil = m.now + m.cfg.EarlyPause
	}
}

// rawVersion returns the version of the range for which all these writes were checked. It returns 0 if they
// have different versions, or if one of them is not raw.
func rawVersion(writes []*Proposal) uint64 {
	version := writes[0].Part.Epoch.Version
	for _, pr := range writes {
		if !pr.Raw || pr.Part.Epoch.Version != version {
			return 0
		}
	}
	return version
}

// answerEarly answers a leader's committed entries and delays them, if it may. Otherwise it returns false.
func (m *RaftMachine) answerEarly(p *peer, entries []eraftpb.Entry) bool {
	if !m.mayAnswerEarly(p) || !p.willAccept(entries) {
		return false
	}
	for i := range entries {
		for _, done := range m.takePending(p, logstore.EntryID{Index: entries[i].Index, Term: entries[i].Term}) {
			m.reply(done, nil)
			m.effects.EarlyAnswers++
		}
	}
	p.proposals.early.advance(entries[len(entries)-1].Index)
	m.delay(p, entries)
	return true
}

func (m *RaftMachine) mayAnswerEarly(p *peer) bool {
	isPaused := m.now < p.proposals.early.pausedUntil
	return p.isLeader() && m.isThrifty() && !isPaused && !m.overBudget() && m.mayApplyLater(p)
}

// willAccept reports whether committed entries are this leader's next raw writes, and the apply machine is
// certain to accept them all.
func (p *peer) willAccept(entries []eraftpb.Entry) bool {
	knowsState := entries[0].Index == p.applied.Index+uint64(len(p.unapplied))+1
	if !knowsState || p.merge.frozen() || len(entries) > len(p.proposals.pending) {
		return false
	}
	for i := range entries {
		own := &p.proposals.pending[i]
		if own.Index != entries[i].Index || own.Term != entries[i].Term ||
			own.rawVersion != p.region.RegionEpoch.Version {
			return false
		}
	}
	return true
}
