package machine

import "github.com/shoal-kv/shoal/raft"

// stallWatch detects a disk that hangs. Such a disk returns no error, and a store that waits for it still
// ticks, sends heartbeats and answers. The symptom is a worker that does not finish a piece of work. Every
// tick contains the times at which the log writer and the apply worker began their current work. If one of
// these is the same for StallTicks, every peer of the store learns of it, and raft reacts (raft's stall.go):
// leaders transfer their leadership, and followers do not campaign.
//
// The workers serve all regions, so a region without writes learns of the hang too. A hibernating leader
// transfers its leadership after it wakes. Only ticks count: if the process was suspended together with its
// workers, no worker counts as hanging.
type stallWatch struct {
	*round

	writing, applying workWatch
	kind              raft.Stall
}

// workWatch records when a worker began its current piece of work, and the number of ticks since then.
type workWatch struct {
	since Instant
	ticks int
}

func (w *workWatch) see(since Instant) {
	if since == 0 || since != w.since {
		w.since, w.ticks = since, 0
		return
	}
	w.ticks++
}

// leaderless is the number of election timeouts without a leader after which a peer campaigns although it
// lacks data.
const leaderless = 3

// ofStore returns the stall that the last tick has found.
func (s *stallWatch) ofStore() raft.Stall { return s.kind }

// ofPeer returns the stall of a peer. A peer that lacks data which its log needs applies nothing
// (op_ingest.go), and leaves campaigns to others. But it may be the only one with the last entries, and then
// no other peer can win. So it campaigns if there is no leader for some time. As leader it reports the stall
// again: it sends its entries to another peer, and transfers its leadership.
func (s *stallWatch) ofPeer(p *peer) raft.Stall {
	if p.damage.stuck && (p.isLeader() || p.leaderSilence(s.ticks) < uint64(leaderless*s.cfg.ElectionTicks)) {
		return max(s.kind, raft.StallApply)
	}
	return s.kind
}

// watchWorkers checks the workers at each tick.
func (s *stallWatch) watchWorkers(t Tick) {
	s.writing.see(t.Writing)
	s.applying.see(t.Applying)
	s.kind = raft.StallNone
	switch limit := s.cfg.StallTicks; {
	case limit == 0:
	case s.writing.ticks >= limit:
		s.kind = raft.StallWrite
	case s.applying.ticks >= limit:
		s.kind = raft.StallApply
	}
	if t.Stuck {
		s.kind = max(s.kind, raft.StallApply)
	}
}
