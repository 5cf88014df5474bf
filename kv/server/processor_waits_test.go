package server

import (
	"math"
	runtimemetrics "runtime/metrics"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
)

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
