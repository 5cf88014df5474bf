package server

import (
	"math"
	runtimemetrics "runtime/metrics"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
)

func TestSingleLateGoroutinesAreNoShortage(t *testing.T) {
	var recent recentLatencies
	var allPrompt, allLate uint64
	interval := func(prompt, late uint64) time.Duration {
		allPrompt, allLate = allPrompt+prompt, allLate+late
		recent.update(&runtimemetrics.Float64Histogram{
			Buckets: []float64{math.Inf(-1), 0, 1, math.Inf(1)}, Counts: []uint64{0, allPrompt, allLate},
		})
		return recent.p99()
	}
	require.Zero(t, interval(100, 100), "the start of the process")
	for range 100 {
		require.Zero(t, interval(49, 1), "one of 200 is late")
		require.Zero(t, interval(150, 0))
	}
	for range 20 {
		interval(49, 1)
	}
	require.Equal(t, time.Second, interval(49, 1), "one of 50 is late")
	require.Zero(t, interval(2000, 10), "a busy store needs no earlier intervals")
	require.Equal(t, time.Second, interval(2000, 30))
}

func TestProcessorWaits(t *testing.T) {
	const bound = (1 << 20) / 1e9
	var m dto.Metric
	require.NoError(t, processorWaits(&runtimemetrics.Float64Histogram{
		Buckets: []float64{math.Inf(-1), bound / 1.25, bound, 2, math.Inf(1)}, Counts: []uint64{1, 2, 4, 8},
	}).Write(&m))
	upTo := make(map[float64]uint64)
	for _, b := range m.Histogram.Bucket {
		upTo[b.GetUpperBound()] = b.GetCumulativeCount()
	}
	require.Equal(t, []uint64{1, 3, 7}, []uint64{upTo[bound/2], upTo[bound], upTo[2*bound]})
	require.EqualValues(t, 15, m.Histogram.GetSampleCount())
	require.InDelta(t, 16, m.Histogram.GetSampleSum(), 0.01)
}
