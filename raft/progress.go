package raft

import "fmt"

// ProgressState determines how a leader sends entries to one follower.
type ProgressState uint8

const (
	// ProgressProbe sends one append at a time, until the leader knows where the logs match.
	ProgressProbe ProgressState = iota
	// ProgressReplicate sends appends without waiting for their acknowledgement.
	ProgressReplicate
	// ProgressSnapshot sends no entries, because a snapshot is on its way.
	ProgressSnapshot
)

func (s ProgressState) String() string {
	return [...]string{"probe", "replicate", "snapshot"}[s]
}

// Progress is what a leader knows about one member.
type Progress struct {
	// Match is the last index up to which the member's log is known to match and to be durable. Next is the
	// index of the next entry to send.
	Match, Next uint64
	// Committed is the commit index that the member has reported. It never includes a membership change whose
	// commit the member could forget in a crash.
	Committed uint64
	State     ProgressState
	// PendingSnapshot is the index of the snapshot that is on its way.
	PendingSnapshot uint64
	// Wanted is the minimum index that the member has requested for a snapshot, while that snapshot is on its
	// way; otherwise 0.
	Wanted uint64
	// Stall is the work that hangs on the member, as it last reported.
	Stall Stall
	// RecentActive is true if the leader has heard from the member since the last check of the quorum.
	RecentActive bool

	// round is the newest heartbeat round that the member has acknowledged.
	round uint64
	// heldUntil is the reading of the leader's clock until which the member holds its vote, as it reported
	// with that round; 0 if it reported nothing.
	heldUntil uint64
	// matchAtBundle is Match at the last response to a bundled heartbeat.
	matchAtBundle uint64
	// probing is true while the last probe is unanswered.
	probing bool
	// requested is the minimum index of the snapshot that the member has requested and that is not sent yet.
	requested uint64
	// loading is true while Storage loads the next entries or creates a snapshot.
	loading  bool
	inflight inflight
}

func (pr *Progress) String() string {
	s := fmt.Sprintf("%s match=%d next=%d", pr.State, pr.Match, pr.Next)
	switch {
	case pr.State == ProgressSnapshot:
		s += fmt.Sprintf(" snapshot=%d", pr.PendingSnapshot)
	case pr.loading:
		s += " loading"
	case pr.paused():
		s += " paused"
	}
	if !pr.RecentActive {
		s += " inactive"
	}
	if pr.Stall != StallNone {
		s += " stalled=" + pr.Stall.String()
	}
	return s
}

func (pr *Progress) become(s ProgressState) {
	pr.State = s
	pr.PendingSnapshot = 0
	pr.probing, pr.loading = false, false
	pr.inflight.reset()
}

func (pr *Progress) becomeProbe() {
	next := pr.Match + 1
	if pr.State == ProgressSnapshot {
		// The snapshot was reported as sent, and has probably arrived.
		next = max(next, pr.PendingSnapshot+1)
	}
	pr.become(ProgressProbe)
	pr.Next = next
}

func (pr *Progress) becomeReplicate() {
	pr.become(ProgressReplicate)
	pr.Next = pr.Match + 1
}

func (pr *Progress) becomeSnapshot(index uint64) {
	pr.become(ProgressSnapshot)
	pr.PendingSnapshot = index
	pr.Next = index + 1
}

// maybeUpdate raises Match to an acknowledged index, and reports whether it was lower.
func (pr *Progress) maybeUpdate(index uint64) bool {
	if index <= pr.Match {
		return false
	}
	pr.Match = index
	pr.Next = max(pr.Next, index+1)
	pr.probing = false
	return true
}

// maybeDecrease lowers Next after a rejection: rejected is the index before the rejected entries, and hint
// the index that the follower suggests. It returns false, and changes nothing, if the rejection is outdated
// or repeated.
func (pr *Progress) maybeDecrease(rejected, hint uint64) bool {
	switch pr.State {
	case ProgressReplicate:
		if rejected <= pr.Match {
			return false
		}
		pr.becomeProbe()
		pr.Next = max(pr.Match, min(rejected-1, hint)) + 1
		return true
	case ProgressProbe:
		if rejected != pr.Next-1 {
			return false
		}
		pr.Next = max(min(rejected, hint+1), pr.Match+1)
		pr.probing = false
		return true
	}
	return false
}

// betterSuccessor reports whether this member could take over the leadership sooner than another one. A
// member that was active recently is better than one with a longer log.
func (pr *Progress) betterSuccessor(than *Progress) bool {
	if pr.RecentActive != than.RecentActive {
		return pr.RecentActive
	}
	return pr.Match > than.Match
}

// sent records that the leader has sent an append with n entries of this total size.
func (pr *Progress) sent(n int, bytes uint64) {
	if pr.State != ProgressReplicate {
		pr.probing = true
		return
	}
	if n > 0 {
		pr.Next += uint64(n)
		pr.inflight.add(pr.Next-1, bytes)
	}
}

func (pr *Progress) paused() bool {
	switch pr.State {
	case ProgressProbe:
		return pr.probing || pr.loading
	case ProgressReplicate:
		return pr.loading || pr.inflight.full()
	}
	return true
}

// inflight is the window of appends that one follower has not acknowledged. The ring buffer grows on demand.
type inflight struct {
	maxCount int
	maxBytes uint64

	bytes uint64
	start int
	count int
	ring  []sentAppend
}

type sentAppend struct {
	last, bytes uint64
}

func (in *inflight) unlimited() bool {
	return in.maxCount == 0 && in.maxBytes == 0
}

func (in *inflight) full() bool {
	return in.maxCount > 0 && in.count >= in.maxCount || in.maxBytes > 0 && in.bytes >= in.maxBytes
}

func (in *inflight) add(last, bytes uint64) {
	if in.unlimited() {
		return
	}
	if in.count == len(in.ring) {
		grown := make([]sentAppend, max(4, 2*len(in.ring)))
		for i := range in.count {
			grown[i] = in.ring[(in.start+i)%len(in.ring)]
		}
		in.ring, in.start = grown, 0
	}
	in.ring[(in.start+in.count)%len(in.ring)] = sentAppend{last, bytes}
	in.count++
	in.bytes += bytes
}

// acked frees the appends up to and including index.
func (in *inflight) acked(index uint64) {
	for in.count > 0 && in.ring[in.start].last <= index {
		in.bytes -= in.ring[in.start].bytes
		in.start = (in.start + 1) % len(in.ring)
		in.count--
	}
}

func (in *inflight) reset() {
	in.bytes, in.start, in.count = 0, 0, 0
}
