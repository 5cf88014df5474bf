package raftstore

import (
	"unsafe"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// Boottime reads CLOCK_BOOTTIME. Unlike the clock behind time.Now, it continues while the machine is
// suspended: a lease must not outlive a suspension (R11: no other leader is elected during a lease).
func Boottime() machine.Instant {
	var ts unix.Timespec
	// The call cannot block. unix.ClockGettime would announce it to Go's scheduler, and so wake the runtime's
	// monitor thread for nearly every request. rpc/socket_linux.go explains that cost.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		panic(errors.Annotate(errno, "raftstore: no CLOCK_BOOTTIME"))
	}
	return machine.Instant(ts.Nano())
}
