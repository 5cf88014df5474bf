package machine

import (
	"time"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// Verdict decides about a kept row.
type Verdict string

const (
	// Write means that nothing newer is known, so the row is written.
	Write Verdict = "write"
	// Newer means that the key has a newer value, or was deleted later.
	Newer Verdict = "newer"
	// Collected means that the key may have been deleted later, but no record of that remains.
	Collected Verdict = "collected"
	// Expired means that the row has waited for longer than the maximum age.
	Expired Verdict = "expired"
	// Purged means that an administrator has given up the row.
	Purged Verdict = "purged"
	// Refused means that the cluster never takes the row, for instance because its key is too long.
	Refused Verdict = "refused"
	// Unreadable means that the disk has damaged the row.
	Unreadable Verdict = "unreadable"
)

// Evidence is what is known about a key when a row for it is handed over.
type Evidence struct {
	// Newest is the commit timestamp of the newest put or delete; 0 if there is none.
	Newest uint64
	// Own means that this record is an older row of the same queue. It was committed after the row in question
	// was accepted, but it is not newer.
	Own bool
	// Deleted is the latest time at which the key may have been deleted without a record that remains.
	Deleted uint64
}

// Judge decides about a row by its time of acceptance.
func Judge(accepted uint64, e Evidence) Verdict {
	switch {
	case e.Newest > accepted && !e.Own:
		return Newer
	case accepted <= e.Deleted && e.Deleted > 0:
		return Collected
	}
	return Write
}

// Clock estimates the scheduler's time from the last timestamp that it sent. The estimate is never used as
// the start of a transaction: it may be later than timestamps that the scheduler has yet to send.
type Clock struct {
	lastTimestamp uint64
	at            time.Duration
}

// Hear records a timestamp that has just arrived. Timestamps may arrive in any order.
func (c *Clock) Hear(ts uint64, now time.Duration) {
	if ts > c.lastTimestamp {
		c.lastTimestamp, c.at = ts, now
	}
}

// Latest returns the highest timestamp that has arrived.
func (c *Clock) Latest() uint64 { return c.lastTimestamp }

// Silent returns for how long no timestamp has arrived; ok is false if none ever has.
func (c *Clock) Silent(now time.Duration) (d time.Duration, ok bool) {
	return now - c.at, c.lastTimestamp > 0
}

// Now returns the estimate. Before the first timestamp it is the wall clock, in milliseconds since 1970.
func (c *Clock) Now(now time.Duration, wall int64) uint64 {
	if c.lastTimestamp == 0 {
		return Timestamp(wall)
	}
	return c.lastTimestamp + Timestamp((now - c.at).Milliseconds())
}

// Timestamp converts milliseconds to a timestamp, and Millis a timestamp to milliseconds.
func Timestamp(millis int64) uint64 { return timestamp.Compose(max(0, millis), 0) }

// Millis is the inverse of Timestamp.
func Millis(ts uint64) int64 { return timestamp.Physical(ts) }
