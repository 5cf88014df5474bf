// Package election (internal) computes how long the leader of a scheduler group may rely on its leadership,
// and when another member may replace a silent leader. scheduler/meta applies the results to etcd, and the
// simulator applies them to its model of etcd.
//
// The leader holds the leader key, which is bound to an etcd lease. It measures the lease by its own clock,
// from before the request for the lease, and again from before each renewal, which is a read that etcd's
// leader has confirmed with a quorum. Only the member whose etcd leads the etcd group campaigns, so the lease
// is granted and measured on the leader's own machine.
//
// After a change of its leader, etcd extends every lease by its full length plus the election timeout. During
// this time the group would have no leader. Therefore the next member does not wait until the key expires: it
// deletes the key as soon as the lease behind it must have expired. The old leader's last renewal began
// before this member's etcd was elected, or before this member saw the key. One lease after both events the
// lease has expired, if the clocks run at about the same speed.
//
// This argument does not depend on why or how soon etcd has elected another leader, so it also holds for a
// leader that is only paused or cut off. It does depend on the length of the old leader's lease, which the
// leader key therefore contains.
//
// The lease is short, so a slow sync or a busy machine can let it lapse. That ends nothing: the leader still
// allocates, but holds each answer until a renewal has moved the lease's end beyond the time of the
// allocation. No member creates the same key twice, so this renewal proves that the key was the leader's own
// at that time. The answer may then leave after the new end, which is no different from a slow network. If
// the leader instead waited for a valid lease before it allocated, it would answer nothing while its
// renewals take longer than one lease.
package election

import (
	"cmp"
	"time"
)

const (
	// DefaultLease is most of the time for which the death of a leader stops all transactions. A shorter lease
	// would delay timestamps whenever a sync stalls for 300 ms.
	DefaultLease = 500 * time.Millisecond
	// RenewalsPerLease is how often a leader renews its lease within the lease's length.
	RenewalsPerLease = 5
	// earlierLease is the default of the releases whose leader key contains no lease. Such a member waits for
	// its own lease, so DefaultLease must not be longer.
	earlierLease = 3 * time.Second
	// lateRenewal is how long a leader tries to renew a lease that has lapsed.
	lateRenewal = 2500 * time.Millisecond
)

// driftShare determines the part of a lease that members wait in addition, because clocks differ in speed.
// With a quarter, one clock may be a tenth too slow and the other a tenth too fast.
const driftShare = 4

// Extended returns the new end of a lease that ended at end and whose renewal was requested at asked; etcd
// counts from a later time. A lost lease, which ends at the zero time, stays lost.
func Extended(end, asked time.Time, lease time.Duration) time.Time {
	next := asked.Add(lease)
	if end.IsZero() || !next.After(end) {
		return end
	}
	return next
}

// Lapsed reports whether a decision that was made before now must wait for a renewal of the lease.
func Lapsed(end, now time.Time) bool { return !end.IsZero() && !now.Before(end) }

// Abandoned reports whether a leader must end its term, because its lease lapsed too long ago. Until then, a
// slow sync delays timestamps, and does not make the leader drop its view of the cluster.
func Abandoned(end, now time.Time) bool { return !now.Before(end.Add(lateRenewal)) }

// KeyTTL returns how long a term can continue without a renewal. etcd must keep the leader key for that time.
func KeyTTL(lease time.Duration) time.Duration { return lease + lateRenewal }

// Begun returns the end of a first lease that was requested at asked.
func Begun(asked time.Time, lease time.Duration) time.Time { return asked.Add(lease) }

// Look is a member's view of the leader key.
type Look struct {
	// Held is true if the key exists; Revision is the revision that created it.
	Held     bool
	Revision int64
	// Lease is the lease of the key's holder; 0 if the holder runs an earlier release.
	Lease time.Duration
	// Own is true if the key names this member. Stranger is true if it names a former member.
	Own, Stranger bool
	// LeadsEtcd is true if this member's etcd leads its group. Moved is true if the etcd leader has changed
	// since the last look, even if it has changed back.
	LeadsEtcd, Moved bool
	// Now is a time of the monotonic clock, taken after everything else was read.
	Now time.Time
}

// Action is a candidate's action on the leader key.
type Action uint8

// The actions of a candidate.
const (
	Wait Action = iota
	// Take means: create the key with a new lease.
	Take
	// Remove means: delete the key, if it is still the same.
	Remove
)

// Candidate is a member that campaigns. It reads the leader key regularly.
type Candidate struct {
	// Lease is this member's own lease. A holder of an earlier release has the same one, or its default.
	Lease time.Duration
	// seen is the revision of another member's key, and since is the time from which this member has seen it
	// while its own etcd led without interruption. seen is 0 if there is no such key.
	seen  int64
	since time.Time
}

// Decide returns the action after a look. A key that names the candidate itself is from a term that has
// ended, in this process or in an earlier one on the same data. The candidate removes it and does not wait
// for its lease.
func (c *Candidate) Decide(l Look) Action {
	if l.Moved || !l.LeadsEtcd {
		c.seen = 0
	}
	switch {
	case !l.Held && l.LeadsEtcd:
		return Take
	case !l.Held:
		return Wait
	case l.Own:
		return Remove
	case l.Stranger || !c.outwaited(l):
		return Wait
	}
	return Remove
}

// outwaited reports whether the lease of another member must have expired although its key still exists.
func (c *Candidate) outwaited(l Look) bool {
	if !l.LeadsEtcd {
		return false
	}
	if c.seen != l.Revision {
		c.seen, c.since = l.Revision, l.Now
		return false
	}
	lease := cmp.Or(l.Lease, max(c.Lease, earlierLease))
	return l.Now.Sub(c.since) > lease+lease/driftShare
}
