package oracle

// maxIDs limits one request, so that a wrong count cannot exhaust the ids.
const maxIDs = 1 << 16

// IDGrant is the result of IDs.Next.
type IDGrant struct {
	Verdict Verdict
	// First to Last, inclusive, are the allocated ids.
	First, Last uint64
	// Save is the bound to persist if the verdict is SaveFirst.
	Save uint64
}

// IDs allocates ids that are unique and increasing for the whole life of the cluster; the first is 1.
//
// Invariant: every allocated id is at most saved.
type IDs struct {
	last   uint64
	saved  uint64
	window uint64
}

// NewIDs starts a term's allocator. saved is the persisted bound (0 if there is none), and window is the
// number of ids that each write of the bound reserves. Unused ids of the previous window are lost and never
// used.
func NewIDs(saved, window uint64) *IDs {
	return &IDs{last: saved, saved: saved, window: max(window, 1)}
}

// Next allocates count consecutive ids. The caller checks its lease although the window alone keeps ids
// unique: a deposed leader must not return an id below one that its successor has already returned.
func (a *IDs) Next(count uint64) IDGrant {
	if count == 0 || count > maxIDs {
		return IDGrant{Verdict: TooMany}
	}
	if a.last+count > a.saved {
		return IDGrant{Verdict: SaveFirst, Save: a.saved + max(a.window, count)}
	}
	first := a.last + 1
	a.last += count
	return IDGrant{Verdict: Granted, First: first, Last: a.last}
}

// Saved reports that the bound is durable.
func (a *IDs) Saved(bound uint64) { a.saved = max(a.saved, bound) }

// Renew returns a new bound to persist in advance, or 0 while more than half of the window is left.
func (a *IDs) Renew() uint64 {
	if a.saved-a.last > a.window/2 {
		return 0
	}
	return a.saved + a.window
}

// Bound returns the persisted bound.
func (a *IDs) Bound() uint64 { return a.saved }
