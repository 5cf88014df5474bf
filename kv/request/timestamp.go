package request

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/keys"
)

// The scheduler issues all timestamps. A record in the far future would be newer than all later ones, and its
// key could never change again. So a store verifies each timestamp that is well above its estimate of the
// scheduler's clock: it asks the scheduler, waits if the timestamp will be issued soon, and otherwise rejects
// the request (fetch_timestamp.go).
//
// A timestamp that is only a little ahead passes, so no code may assume that an accepted timestamp was
// issued. The choice of commit timestamps (T29), forced locks (T22) and the search for records (T17) do not.

// MaxLead is above the lead of every timestamp that a store accepts: maxUnverified and maxLate together.
const MaxLead = 2 * time.Second

const (
	// maxUnverified is how far above the estimate a timestamp may be. A fresh timestamp is newer than all that
	// the store knows, and to ask the scheduler about each would cost more than the read itself.
	maxUnverified = 100 * time.Millisecond
	// maxAhead is how far ahead of the scheduler a timestamp may be for the store to wait until it is issued.
	maxAhead = 2 * time.Second
	// answersCount is how long an answer of the scheduler is part of the estimate, and maxLate the greatest
	// delay of an answer.
	answersCount, maxLate = time.Minute, time.Second
)

// SchedulerClock estimates the scheduler's clock. This machine's own clock may be wrong. So the estimate is
// computed from the timestamps that the scheduler has sent, and from the time since then on a monotonic
// clock.
//
// Answers are delayed, so the estimate is the highest one of the last minute. An answer is dropped if a later
// one is lower by more than maxLate: then the scheduler's clock was ahead and is being corrected.
type SchedulerClock struct{ estimate atomic.Pointer[estimate] }

type estimate struct {
	// answers has the latest answer, preceded by each answer of the last minute that is further ahead than all
	// later answers. So answers[0] gives the estimate.
	answers []schedulerAnswer
	// accepted is the timestamp up to which requests are accepted without reading the clock, which costs as much
	// as a read.
	accepted atomic.Uint64
}

// schedulerAnswer is a timestamp's physical part minus the monotonic time of its arrival, in milliseconds.
type schedulerAnswer struct {
	ahead int64
	at    time.Duration
}

// Hear adds a timestamp that the scheduler sent. now is the monotonic time at which it arrived. A ts of 0 is
// ignored.
func (c *SchedulerClock) Hear(ts uint64, now time.Duration) {
	if ts == 0 {
		return
	}
	ahead := int64(keys.Physical(ts)) - now.Milliseconds()
	for {
		known, heard := c.estimate.Load(), new(estimate)
		if known != nil {
			for _, a := range known.answers {
				if a.ahead > ahead && a.ahead <= ahead+maxLate.Milliseconds() && a.at+answersCount >= now {
					heard.answers = append(heard.answers, a)
				}
			}
		}
		heard.answers = append(heard.answers, schedulerAnswer{ahead, now})
		if c.estimate.CompareAndSwap(known, heard) {
			return
		}
	}
}

// MustVerify reports whether a timestamp is so far above the estimate that the store must ask the scheduler.
// now reads the monotonic clock.
func (c *SchedulerClock) MustVerify(ts uint64, now func() time.Duration) bool {
	e := c.estimate.Load()
	if e == nil {
		return true
	}
	if ts <= e.accepted.Load() {
		return false
	}
	accepted := uint64(e.answers[0].ahead+(now()+maxUnverified).Milliseconds()+1)<<keys.LogicalBits - 1
	e.accepted.Store(accepted)
	return ts > accepted
}

// FutureError rejects a request with a timestamp that the scheduler has not issued yet.
type FutureError struct {
	Timestamp uint64
	// Scheduler is the timestamp that the scheduler issued when the store asked.
	Scheduler uint64
}

func (e *FutureError) Error() string {
	return fmt.Sprintf("timestamp %d (%s) is from the future: the scheduler, which issues all timestamps, is at %d (%s)",
		e.Timestamp, timeOf(e.Timestamp), e.Scheduler, timeOf(e.Scheduler))
}

// ErrorCode implements errcode.Coder.
func (*FutureError) ErrorCode() errcode.Code { return errcode.Invalid }

func timeOf(ts uint64) string {
	return time.UnixMilli(int64(keys.Physical(ts))).UTC().Format(time.RFC3339Nano)
}

// CheckAhead returns how long to wait until the scheduler may issue ts; issued is the timestamp that it has
// just issued. An error means that the request must be rejected.
func CheckAhead(ts, issued uint64) (time.Duration, error) {
	if ts <= issued {
		return 0, nil
	}
	ahead := keys.Physical(ts) - keys.Physical(issued) + 1
	if ahead > uint64(maxAhead.Milliseconds()) {
		return 0, &FutureError{ts, issued}
	}
	return time.Duration(ahead) * time.Millisecond, nil
}

// Newest returns the highest timestamp, and ignores keys.MaxTimestamp, which means "the latest" in reads and
// is never written.
func Newest(all ...uint64) uint64 {
	for i, ts := range all {
		if ts == keys.MaxTimestamp {
			all[i] = 0
		}
	}
	return slices.Max(all)
}
