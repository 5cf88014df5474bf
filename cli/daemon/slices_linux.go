package daemon

import (
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// timeSlice is shorter than the kernel's default on any machine.
const timeSlice = 500 * time.Microsecond

// UseShortSlices asks the kernel for short time slices. A thread that a request wakes may then interrupt
// other processes. Otherwise it waits for the next tick, up to 4 ms, even behind a process with the lowest
// priority. The process gets no larger share of the cores, and needs no privilege. Linux before 6.12 ignores
// the request.
func UseShortSlices() {
	// A new thread inherits the slice of its creator, which this loop may not have reached yet.
	done := make(map[string]bool)
	for fresh := true; fresh; {
		threads, _ := os.ReadDir("/proc/self/task") // the process works with the default as well
		fresh = false
		for _, thread := range threads {
			if id, err := strconv.Atoi(thread.Name()); err == nil && !done[thread.Name()] {
				done[thread.Name()], fresh = true, true
				shortenSlice(id)
			}
		}
	}
}

// shortenSlice keeps a thread's priority, and leaves it alone if an administrator has chosen another policy.
func shortenSlice(thread int) {
	if attr, err := unix.SchedGetAttr(thread, 0); err == nil && attr.Policy == unix.SCHED_NORMAL {
		attr.Runtime = uint64(timeSlice)
		_ = unix.SchedSetAttr(thread, attr, 0) // the thread may have ended
	}
}
