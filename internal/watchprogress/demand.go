package watchprogress

import "time"

// A watcher that has a change above its resolved timestamp demands that the stores resolve it at once. It has
// one demand at a time. If a lock holds one region back for a minute, a demand for each new change would
// keep all other regions busy, and gain nothing.

// demandAgain is the time after which a demand that is not met is replaced. Stores give up on it earlier.
const demandAgain = time.Second

// changed records the timestamp of a new change. One at or below the demanded timestamp means that a lock has
// ended which held the demand back, like that of a secondary key.
func (r *Ranges) changed(ts uint64) {
	r.newest, r.repeat = max(r.newest, ts), r.repeat || ts <= r.demanded
}

// Await demands a timestamp although no change may have it.
func (r *Ranges) Await(ts uint64) { r.newest = max(r.newest, ts) }

// DemandAgain makes the last demand due again. It is for a feed that has begun after it was sent.
func (r *Ranges) DemandAgain() { r.repeat = true }

// Waits reports whether the last inputs have made a demand due.
func (r *Ranges) Waits() bool {
	if r.newest == r.demanded && !r.repeat {
		return false
	}
	least := r.Least()
	return least < r.newest && (r.demanded <= least || r.repeat)
}

// Demand returns the timestamp to demand now, or 0. Unless again is zero, it must be called again by then.
func (r *Ranges) Demand(now time.Time) (ts uint64, again time.Time) {
	least, repeat := r.Least(), r.repeat
	switch r.repeat = false; {
	case r.newest <= least:
		return 0, time.Time{}
	case r.demanded <= least || !now.Before(r.demandedAt.Add(demandAgain)):
		ts, r.demanded, r.demandedAt = r.newest, r.newest, now
	case repeat:
		ts = r.demanded
	}
	return ts, r.demandedAt.Add(demandAgain)
}
