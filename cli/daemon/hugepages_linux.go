package daemon

import (
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// HugePages is the beginning of the heap, for which the process requests huge pages. The engines' memtables
// are there: every write searches them, and their memory is first used under load.
//
// The Go runtime has no setting for this. But it always uses the free memory with the lowest addresses, so a
// block that is allocated at the start, and never written, shows where the heap will be. The kernel keeps the
// advice for these addresses, whatever the runtime does with them later.
type HugePages struct{ start, size uintptr }

// UseHugePages requests huge pages for this number of bytes.
func UseHugePages(bytes int) *HugePages {
	heap := make([]byte, bytes)
	h := &HugePages{uintptr(unsafe.Pointer(unsafe.SliceData(heap))), uintptr(bytes)}
	h.Rest(false)
	runtime.KeepAlive(heap)
	runtime.GC() // otherwise the next GC would wait until so much memory is in use
	return h
}

// Rest withdraws the request while the store is idle. Otherwise the kernel would allocate a whole huge page
// wherever the store still uses a small part of one.
func (h *HugePages) Rest(resting bool) {
	advice := unix.MADV_HUGEPAGE
	if resting {
		advice = unix.MADV_NOHUGEPAGE
	}
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, h.start, h.size, uintptr(advice)) // a kernel without them works as well
}
