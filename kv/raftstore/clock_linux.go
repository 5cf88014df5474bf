package raftstore

import (
	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Boottime reads CLOCK_BOOTTIME. Unlike the clock behind time.Now, it continues while the machine is
// suspended: a lease must not outlive a suspension (R11: no other leader is elected during a lease).
func Boottime() machine.Instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(errors.Annotate(err, "raftstore: no CLOCK_BOOTTIME"))
	}
	return machine.Instant(ts.Nano())
}
