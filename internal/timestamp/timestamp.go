// Package timestamp defines the layout of the scheduler's timestamps: milliseconds since 1970 in the upper
// bits, and a counter in the lower ones. TiKV's clients assume the same layout.
package timestamp

import "time"

// LogicalBits is the number of lower bits, which order the timestamps of one millisecond.
const LogicalBits = 18

// Compose returns the timestamp with these parts.
func Compose(physical, logical int64) uint64 { return uint64(physical)<<LogicalBits | uint64(logical) }

// Physical returns a timestamp's milliseconds.
func Physical(ts uint64) int64 { return int64(ts >> LogicalBits) }

// Logical returns a timestamp's counter.
func Logical(ts uint64) int64 { return int64(ts & (1<<LogicalBits - 1)) }

// Time returns the time at which a timestamp was issued, by the scheduler's clock.
func Time(ts uint64) time.Time { return time.UnixMilli(Physical(ts)) }

// At returns the first timestamp of a time.
func At(t time.Time) uint64 { return Compose(t.UnixMilli(), 0) }

// Span returns the difference of two timestamps that are a duration apart; 0 for a negative duration.
func Span(d time.Duration) uint64 { return Compose(max(d.Milliseconds(), 0), 0) }

// Elapsed returns the time from one timestamp to another; 0 unless the second timestamp is later.
func Elapsed(from, to uint64) time.Duration {
	return time.Duration(Physical(max(from, to)-from)) * time.Millisecond
}
