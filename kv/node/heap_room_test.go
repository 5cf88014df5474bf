package node

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHowFarTheHeapMayGrow(t *testing.T) {
	const MiB = 1 << 20
	for name, c := range map[string]struct {
		used, limit uint64
		percent     int
	}{
		"a small heap":                {80 * MiB, 8192 * MiB, 400},
		"no limit":                    {80 * MiB, math.MaxInt64, 400},
		"a quarter of a low limit":    {64 * MiB, 512 * MiB, 200},
		"a large heap":                {1024 * MiB, 8192 * MiB, 100},
		"before the first collection": {0, 8192 * MiB, 1000},
	} {
		require.Equal(t, c.percent, collectorPercent(c.used, c.limit), name)
	}
}

func TestOnlyASmallQuotaChangesTheCollector(t *testing.T) {
	const usersPercent = 77
	defer debug.SetGCPercent(debug.SetGCPercent(usersPercent))
	var h heapRoom
	percentAfter := func(cores float64) int {
		h.adapt(cores, 80<<20)
		percent := debug.SetGCPercent(0)
		debug.SetGCPercent(percent)
		return percent
	}
	t.Setenv(collectorVariable, "77")
	require.Equal(t, usersPercent, percentAfter(0.25))
	t.Setenv(collectorVariable, "")
	require.Equal(t, usersPercent, percentAfter(1))
	require.Greater(t, percentAfter(0.25), usualPercent)
	require.Equal(t, usualPercent, percentAfter(1), "the container has been resized")
}
