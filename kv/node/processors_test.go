package node

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEnsureProcessors(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	for _, c := range []struct {
		variable    string
		cores, want int
	}{{"1", 1, 1}, {"", 1, 2}, {"", 2, 2}} {
		t.Setenv(processorsVariable, c.variable)
		runtime.GOMAXPROCS(c.cores)
		require.Equal(t, c.cores, EnsureProcessors())
		require.Equal(t, c.want, runtime.GOMAXPROCS(0), "%+v", c)
	}
}

func TestWhichStoreNeedsASingleProcessor(t *testing.T) {
	const ms = time.Millisecond
	require.True(t, needsSingleProcessor(cpuTimes{ran: 450 * ms}, time.Second, 0.5))
	require.False(t, needsSingleProcessor(cpuTimes{ran: 1000 * ms}, time.Second, 1), "it has a whole core")
	require.False(t, needsSingleProcessor(cpuTimes{ran: 200 * ms, waited: 900 * ms}, time.Second, 0.5),
		"it waits for the cores of a busy machine, but its quota is not the limit")
}

// usualProcessors sets the processors of a store that has just started, and returns their number.
func usualProcessors(t *testing.T) int {
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	t.Setenv(processorsVariable, "")
	runtime.SetDefaultGOMAXPROCS()
	EnsureProcessors()
	return runtime.GOMAXPROCS(0)
}

func TestASingleProcessorOutlastsAPauseOfTheLoad(t *testing.T) {
	usual, single := usualProcessors(t), newSingleProcessor(true)
	single.adapt(false)
	require.Equal(t, usual, runtime.GOMAXPROCS(0))
	for range 2 {
		single.adapt(true)
		for range singleProcessorLasts - 1 {
			single.adapt(false)
			require.Equal(t, 1, runtime.GOMAXPROCS(0))
		}
	}
	single.adapt(false)
	require.Equal(t, usual, runtime.GOMAXPROCS(0))

	single.adapt(true)
	single.end()
	require.Equal(t, usual, runtime.GOMAXPROCS(0), "the store has stopped")
}

func TestAStoreLeavesTheProcessorsOfOthersAlone(t *testing.T) {
	usualProcessors(t)
	embedded := newSingleProcessor(false)
	t.Setenv(processorsVariable, "7")
	runtime.GOMAXPROCS(7)
	for _, single := range []*singleProcessor{embedded, newSingleProcessor(true)} {
		single.adapt(true)
		require.Equal(t, 7, runtime.GOMAXPROCS(0))
		single.end()
		require.Equal(t, 7, runtime.GOMAXPROCS(0))
	}
}
