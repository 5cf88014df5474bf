package hugepages

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"testing/fstest"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestOnlyTheModeMadviseCallsForHugePages(t *testing.T) {
	system := func(mode, size string) fstest.MapFS {
		return fstest.MapFS{
			"sys/kernel/mm/transparent_hugepage/enabled":        {Data: []byte(mode + "\n")},
			"sys/kernel/mm/transparent_hugepage/hpage_pmd_size": {Data: []byte(size + "\n")},
		}
	}
	require.True(t, givesOnRequest(system("always [madvise] never", "2097152")))
	require.False(t, givesOnRequest(system("always madvise [never]", "2097152")))
	require.False(t, givesOnRequest(system("[always] madvise never", "2097152")))
	require.False(t, givesOnRequest(system("always [madvise] never", "536870912")), "a kernel with pages of 64 KiB")
	require.False(t, givesOnRequest(fstest.MapFS{}))
}

func TestTheSettingOfGoTurnsHugePagesOff(t *testing.T) {
	require.False(t, isTurnedOff(""))
	require.False(t, isTurnedOff("disablethp=0"))
	require.True(t, isTurnedOff("gctrace=0,disablethp=1"))
	t.Setenv("GODEBUG", "gctrace=0,disablethp=1")
	require.False(t, Available())
}

// mapAligned returns the memory of one huge page, in a mapping of its own.
func mapAligned(t *testing.T) (memory []byte, at uintptr) {
	all, err := unix.Mmap(-1, 0, 3*hugePage, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, unix.Munmap(all)) })
	start := uintptr(unsafe.Pointer(&all[0]))
	skip := hugePage - start%hugePage
	memory = all[skip : skip+hugePage]
	require.NoError(t, unix.Mprotect(memory, unix.PROT_READ|unix.PROT_WRITE))
	return memory, start + skip
}

// hugeBytes returns how much of the mapping that begins at an address is in huge pages.
func hugeBytes(t *testing.T, at uintptr) int {
	all, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	found := regexp.MustCompile(fmt.Sprintf(`(?ms)^0*%x-.*?^AnonHugePages: *(\d+) kB`, at)).FindSubmatch(all)
	require.NotNil(t, found)
	kilobytes, err := strconv.Atoi(string(found[1]))
	require.NoError(t, err)
	return kilobytes << 10
}

func TestMemoryThatGoHasReturnedIsNotFilledAgain(t *testing.T) {
	if !Available() {
		t.Skip("This system needs Linux 6.1, with transparent huge pages in the mode madvise.")
	}
	content := bytes.Repeat([]byte("page"), hugePage/4)
	used, usedAt := mapAligned(t)
	copy(used, content)
	returned, returnedAt := mapAligned(t)
	copy(returned, content)
	require.NoError(t, unix.Madvise(returned[:hugePage/8], unix.MADV_DONTNEED))

	for pass := 0; hugeBytes(t, usedAt) == 0; pass++ { // the kernel refuses a page that it is working on
		require.Less(t, pass, 10)
		if err := Collapse(t.Context()); err != nil {
			t.Skipf("This machine has no free huge page: %v", err)
		}
	}
	require.True(t, bytes.Equal(content, used))
	require.Zero(t, hugeBytes(t, returnedAt))
	require.Equal(t, hugePage/smallPage*7/8, residentPages(returnedAt))
}
