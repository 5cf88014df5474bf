// Package hugepages (internal) moves the memory of this process into Linux's transparent huge pages (THP).
// The processor then misses its cache of page addresses (TLB) less often. Go's runtime does not ask for such
// pages.
//
// The usual request, MADV_HUGEPAGE, would also fill the parts of a huge page that Go has returned to the
// kernel, so the process could exceed its memory limit. This package instead asks for single pages with
// MADV_COLLAPSE, and only where nearly all the memory is already resident.
package hugepages

import (
	"context"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/pingcap/errors"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/shoal-kv/shoal/internal/wait"
)

const (
	// hugePage is the only supported size. The copy of a larger page would block the process for too long.
	hugePage  = 2 << 20
	smallPage = 4 << 10
	// minResident is the minimum number of small pages that must be resident before Collapse converts their
	// range into a huge page. So the process grows by at most 3 %.
	minResident = hugePage / smallPage * 31 / 32
	// After workSlice of work, Collapse rests for restFactor times as long as that work took.
	workSlice  = 2 * time.Millisecond
	restFactor = 9
)

// Available reports whether this system lets Collapse help, and the user has not turned huge pages off.
func Available() bool {
	if isTurnedOff(os.Getenv("GODEBUG")) || !givesOnRequest(os.DirFS("/")) {
		return false
	}
	return collapse(0, 0) == 0 // kernels before Linux 6.1 reject the call
}

// isTurnedOff reports whether GODEBUG contains disablethp=1. Go's runtime applies that setting only to the
// heap, and Collapse covers other mappings too.
func isTurnedOff(settings string) bool {
	return slices.Contains(strings.Split(settings, ","), "disablethp=1")
}

// givesOnRequest reports whether the kernel's mode is "madvise". With "always", the process has huge pages
// without a request. "never" is the administrator's decision, which MADV_COLLAPSE would override.
func givesOnRequest(root fs.FS) bool {
	const dir = "sys/kernel/mm/transparent_hugepage/"
	mode, _ := fs.ReadFile(root, dir+"enabled") // a kernel without huge pages has neither file
	size, _ := fs.ReadFile(root, dir+"hpage_pmd_size")
	return strings.Contains(string(mode), "[madvise]") && strings.TrimSpace(string(size)) == strconv.Itoa(hugePage)
}

// Collapse passes once over the private memory of the process, and rests for nine tenths of the time. It ends
// early if ctx ends, and with an error if it cannot read the mappings or gets no memory for a huge page.
func Collapse(ctx context.Context) error {
	self, err := procfs.Self()
	if err != nil {
		return errors.Trace(err)
	}
	mappings, err := self.ProcMaps()
	if err != nil {
		return errors.Trace(err)
	}
	rested := time.Now()
	for _, m := range mappings {
		if m.Inode != 0 || !m.Perms.Write || !m.Perms.Private {
			continue
		}
		for at := (m.StartAddr + hugePage - 1) &^ (hugePage - 1); at+hugePage <= m.EndAddr; at += hugePage {
			if err := collapseIfResident(at); err != nil {
				return err
			}
			if worked := time.Since(rested); worked >= workSlice {
				if !wait.Sleep(ctx, restFactor*worked) {
					return nil
				}
				rested = time.Now()
			}
		}
	}
	return nil
}

// collapseIfResident makes one huge page. No content changes, so it does no harm if the address has been
// mapped again meanwhile. Errors other than a lack of memory concern only this page, and the next pass tries
// again.
func collapseIfResident(at uintptr) error {
	if residentPages(at) < minResident {
		return nil
	}
	errno := collapse(at, hugePage)
	// ENOMEM can also mean that the range is no longer mapped.
	if errno == unix.EBUSY || (errno == unix.ENOMEM && residentPages(at) > 0) {
		return errors.Annotate(errno, "make a huge page")
	}
	return nil
}

// residentPages returns how many small pages of a huge one are in memory: none if it is no longer mapped.
func residentPages(at uintptr) (n int) {
	var states [hugePage / smallPage]byte
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, at, hugePage, uintptr(unsafe.Pointer(&states))); errno != 0 {
		return 0
	}
	for _, state := range states {
		n += int(state & 1)
	}
	return n
}

func collapse(at, size uintptr) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_MADVISE, at, size, unix.MADV_COLLAPSE)
	return errno
}
