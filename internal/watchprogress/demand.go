package watchprogress

import "time"

// A watcher that has a change above its resolved timestamp demands that the stores resolve it at once. It has
// one demand at a time. If a lock holds one region back for a minute, a demand for each new change would
// keep all other regions busy, and gain nothing.

// demandAgain is the time after which a demand that is not met is replaced. Stores give up on it earlier.
const demandAgain = time.Second

// Waits reports whether a new demand is due, because a change is not resolved and the last demand is met.
func (r *Ranges) Waits() bool {
	if r.newest == r.demanded {
		return false
	}
	least := r.Least()
	return r.demanded <= least && least < r.newest
}

// Demand returns the timestamp to demand now, or 0. Unless again is zero, it must be called again by then.
func (r *Ranges) Demand(now time.Time) (ts uint64, again time.Time) {
	least := r.Least()
	if r.newest <= least {
		return 0, time.Time{}
	}
	if r.demanded <= least || !now.Before(r.demandedAt.Add(demandAgain)) {
		ts, r.demanded, r.demandedAt = r.newest, r.newest, now
	}
	return ts, r.demandedAt.Add(demandAgain)
}

// DemandAgain makes the next demand due at once. It is for a feed that has begun after the last one was sent.
func (r *Ranges) DemandAgain() { r.demanded = 0 }
