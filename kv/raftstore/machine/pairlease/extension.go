package pairlease

import (
	"slices"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/boottime"
)

// Extension is what the pair leases add to the lease of one leader. It is immutable, and may be nil.
type Extension struct {
	followers []coveredFollower
	// needed is the number of followers whose votes form a majority with the leader's.
	needed int
}

// coveredFollower is a follower that holds its vote while a pair lease lasts, but at most until limit.
type coveredFollower struct {
	peerID uint64
	lease  *Lease
	limit  boottime.Instant
	counts bool
}

func (f *coveredFollower) until() boottime.Instant { return min(f.limit, f.lease.until()) }

// Response is a follower's response to a heartbeat.
type Response struct {
	PeerID uint64
	// SentAt is the time of the heartbeat.
	SentAt boottime.Instant
	// Counts is false if the follower's vote adds nothing to a lease, as for a learner. Needed is the number of
	// followers whose votes form a majority with the leader's.
	Counts bool
	Needed int
}

// With returns an extension in which a lease covers the sender of a response.
func (e *Extension) With(r Response, lease *Lease) *Extension {
	isSender := func(f coveredFollower) bool { return f.peerID == r.PeerID }
	others := slices.DeleteFunc(slices.Clone(e.all()), isSender)
	sender := coveredFollower{peerID: r.PeerID, lease: lease, limit: r.SentAt + lease.duration, counts: r.Counts}
	return &Extension{followers: append(others, sender), needed: r.Needed}
}

// Covers reports whether a majority holds its votes at a time.
func (e *Extension) Covers(now boottime.Instant) bool {
	held := 0
	for _, f := range e.all() {
		if f.counts && now < f.until() {
			held++
		}
	}
	return held > 0 && held >= e.needed
}

// End returns the time until which a majority holds its votes, or 0.
func (e *Extension) End() (end boottime.Instant) {
	for _, f := range e.all() {
		if until := f.until(); e.Covers(until - 1) {
			end = max(end, until)
		}
	}
	return end
}

// HeldUntil returns the time until which a follower holds its vote, or 0 if no lease has covered it.
func (e *Extension) HeldUntil(peerID uint64) boottime.Instant {
	if f := e.find(peerID); f != nil {
		return f.until()
	}
	return 0
}

// Renews reports whether a follower holds its vote now, and grants alone can keep it so until next. Only the
// Requester's goroutine may call it.
func (e *Extension) Renews(peerID uint64, now, next boottime.Instant) bool {
	f := e.find(peerID)
	return f != nil && now < f.until() && !f.lease.ended && next < f.limit
}

func (e *Extension) all() []coveredFollower {
	if e == nil {
		return nil
	}
	return e.followers
}

func (e *Extension) find(peerID uint64) *coveredFollower {
	for i := range e.all() {
		if f := &e.followers[i]; f.peerID == peerID {
			return f
		}
	}
	return nil
}
