package machine

import (
	"time"

	"github.com/shoal-kv/shoal/scheduler/oracle"
)

// jumps records how far timestamps have recently advanced beyond the monotonic clock. A restore raises them,
// and so does a wall clock that is ahead. All versions then seem older by the jump, and gc would delete those
// that running transactions read. So gc keeps that much more, until the versions from before the jump have
// reached their life time.
type jumps struct {
	// timestamp was the latest one at the time seen.
	timestamp uint64
	seen      time.Time
	// sum is the length of the jumps, which count until the time until.
	sum   time.Duration
	until time.Time
	// aging accounts for the jumps before this term (gc_aging.go).
	aging aging
}

// maxJumps keeps the sum from overflowing. It exceeds every life time.
const maxJumps = 100 * 365 * 24 * time.Hour

// observe compares the two clocks.
func (j *jumps) observe(at Now, lifeTime time.Duration) {
	if !at.Now.Before(j.until) {
		j.sum = 0
	}
	if j.timestamp > 0 && at.Timestamp > j.timestamp {
		millis := min((at.Timestamp-j.timestamp)/oracle.MaxLogical, uint64(maxJumps.Milliseconds()))
		if jump := time.Duration(millis)*time.Millisecond - at.Now.Sub(j.seen); jump >= clockStepped {
			j.sum, j.until = min(j.sum+jump, maxJumps), at.Now.Add(lifeTime)
		}
	}
	if at.Timestamp > j.timestamp {
		j.timestamp, j.seen = at.Timestamp, at.Now
	}
}
