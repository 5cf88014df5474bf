package daemon

import (
	"os"
	"regexp"
	"runtime"
	"strconv"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// The advice remains where the heap grows, and costs no memory.
func TestHugePagesAreAdvised(t *testing.T) {
	supported := unix.Madvise(make([]byte, 4<<20), unix.MADV_HUGEPAGE) == nil
	const size = 64 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	h := UseHugePages(size)
	runtime.ReadMemStats(&after)
	require.Less(t, after.HeapAlloc, before.HeapAlloc+size/2, "the block is free again")

	memtable := make([]byte, 16<<20)
	place := uintptr(unsafe.Pointer(unsafe.SliceData(memtable))) + size/8
	require.Equal(t, supported, advised(t, place))
	h.Rest(true)
	require.False(t, advised(t, place))
	h.Rest(false)
	require.Equal(t, supported, advised(t, place))
	runtime.KeepAlive(memtable)
}

// advised reports whether the mapping that contains an address is to have huge pages.
func advised(t *testing.T, address uintptr) bool {
	maps, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(`(?m)^([0-9a-f]+)-([0-9a-f]+) (?s:.*?)^VmFlags:(.*)$`).FindAllSubmatch(maps, -1) {
		if hex(t, m[1]) <= address && address < hex(t, m[2]) {
			return regexp.MustCompile(`\bhg\b`).Match(m[3])
		}
	}
	return false
}

func hex(t *testing.T, digits []byte) uintptr {
	n, err := strconv.ParseUint(string(digits), 16, 64)
	require.NoError(t, err)
	return uintptr(n)
}
