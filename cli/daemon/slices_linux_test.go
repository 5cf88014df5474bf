package daemon

import (
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestAllThreadsGetShortSlices(t *testing.T) {
	before, err := unix.SchedGetAttr(0, 0)
	UseShortSlices()
	if err != nil {
		t.Skipf("this system refuses sched_getattr: %v", err)
	}
	want := uint64(timeSlice)
	if before.Policy != unix.SCHED_NORMAL || before.Runtime == 0 { // 0: a kernel before 6.12
		want = before.Runtime
	}
	threads, err := os.ReadDir("/proc/self/task")
	require.NoError(t, err)
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		require.NoError(t, err)
		attr, err := unix.SchedGetAttr(id, 0)
		require.NoError(t, err)
		require.Equal(t, want, attr.Runtime)
		require.Equal(t, before.Nice, attr.Nice)
	}
}
