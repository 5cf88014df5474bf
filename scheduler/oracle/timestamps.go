package oracle

import (
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

const (
	// MaxLogical is the limit of a timestamp's logical part.
	MaxLogical = 1 << timestamp.LogicalBits
	// restartGuard, in milliseconds, is the distance between the persisted bound and a new leader's first
	// timestamp.
	restartGuard = 1
	// maxBatchLead, in milliseconds, is how far large batches may move the physical part ahead of the clock. The
	// TTLs of locks and the safe points of gc are measured in timestamps, so without a limit one client could
	// end the transactions of all others.
	maxBatchLead = 100
	// smallBatch is the greatest count that never waits. No scheduler answers enough such requests in a
	// millisecond to use up its logical part.
	smallBatch = 64
)

// TimestampGrant is the result of Timestamps.Next.
type TimestampGrant struct {
	Verdict Verdict
	// Physical, in milliseconds since the epoch, and Logical are the last timestamp of the batch. The others are
	// directly below it, with the same physical part.
	Physical, Logical int64
	// Save, in milliseconds, is the bound to persist if the verdict is SaveFirst.
	Save int64
}

// Timestamps allocates strictly increasing timestamps. All values inside are in milliseconds: if one bound
// were in milliseconds and another in nanoseconds, their comparison could allow the same timestamp twice.
//
// Invariant: every allocated physical part is below saved, and (physical, logical) only increases.
type Timestamps struct {
	physical int64
	logical  int64
	saved    int64
	window   int64
	// since is the monotonic time at which the physical part got its value.
	since time.Time
	// batchLead is the part of the lead over the clock that large batches have caused.
	batchLead int64
}

// NewTimestamps starts a term's oracle. saved is the persisted bound (0 if there is none) and wall the
// current wall time, both in milliseconds. window is how far ahead bounds are persisted.
func NewTimestamps(saved, wall int64, window time.Duration) *Timestamps {
	return &Timestamps{
		physical: max(wall, saved+restartGuard),
		saved:    saved,
		window:   max(window.Milliseconds(), 1),
	}
}

// Next allocates count consecutive timestamps. The physical part follows the wall clock forward. If the clock
// was set back, the physical part advances at half the speed of now, which is monotonic, until the clock has
// caught up: the TTLs of locks are measured in timestamps, and must end. If the logical part is used up, Next
// increases the physical part, but for large batches only up to maxBatchLead.
func (t *Timestamps) Next(count uint32, wall int64, now time.Time) TimestampGrant {
	if count == 0 || count >= MaxLogical {
		return TimestampGrant{Verdict: TooMany}
	}
	physical, logical, since, borrowed := t.physical, t.logical, t.since, t.batchLead
	if since.IsZero() {
		since = now
	}
	if slow := now.Sub(since).Milliseconds() / 2; slow > 0 {
		physical, logical, since = physical+slow, 0, since.Add(time.Duration(2*slow)*time.Millisecond)
		borrowed = max(0, borrowed-slow) // the clock has advanced twice as far
	}
	if wall > physical {
		physical, logical, since, borrowed = wall, 0, now, 0
	}
	if borrowed >= maxBatchLead && count > smallBatch { // also if it fits: the next small batch would borrow for it
		return TimestampGrant{Verdict: Later}
	}
	if logical+int64(count) >= MaxLogical {
		physical, logical, borrowed = physical+1, 0, borrowed+1
	}
	if physical >= t.saved {
		return TimestampGrant{Verdict: SaveFirst, Save: physical + t.window}
	}
	t.physical, t.logical, t.since, t.batchLead = physical, logical+int64(count), since, borrowed
	return TimestampGrant{Verdict: Granted, Physical: t.physical, Logical: t.logical}
}

// Renew returns a new bound to persist in advance, or 0 while more than half of the window is left. So
// requests do not wait for the write, except after a jump of the clock.
func (t *Timestamps) Renew(wall int64) int64 {
	at := max(t.physical, wall)
	if t.saved-at > t.window/2 {
		return 0
	}
	return at + t.window
}

// Raise lets the physical part jump ahead, unless it is there already. If the result is not 0, nothing has
// changed, and that bound must be persisted first.
func (t *Timestamps) Raise(physical int64, now time.Time) int64 {
	if physical >= t.saved {
		return physical + t.window
	}
	if physical > t.physical {
		t.physical, t.logical, t.since = physical, 0, now
	}
	return 0
}

// Saved reports that the bound is durable. Bounds may be reported late and in any order.
func (t *Timestamps) Saved(bound int64) { t.saved = max(t.saved, bound) }

// Bound returns the persisted bound.
func (t *Timestamps) Bound() int64 { return t.saved }

// Estimate returns the physical part that a timestamp would have now, for comparisons with other timestamps.
// began is when the term began. Estimate follows the wall clock only as far as the monotonic clock has
// advanced. Consider a wall clock that jumps ahead, and is corrected before anybody requests a timestamp:
// timestamps never contain that jump, and neither may the estimate.
func (t *Timestamps) Estimate(wall int64, now, began time.Time) int64 {
	since := t.since
	if since.IsZero() {
		since = began
	}
	passed := now.Sub(since).Milliseconds()
	return max(t.physical+passed/2, min(wall, t.physical+passed))
}

// Physical returns the physical part of the last timestamp, or of the first one to come: no later timestamp
// is below it.
func (t *Timestamps) Physical() int64 { return t.physical }
