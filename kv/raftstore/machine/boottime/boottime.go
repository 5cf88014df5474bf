// Package boottime (internal) has the type in which a store's machines and their parts receive the time.
package boottime

// Instant is a reading, in nanoseconds, of a clock that never goes back and continues while the machine is
// suspended (CLOCK_BOOTTIME).
type Instant int64
