package server

import (
	runtimemetrics "runtime/metrics"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// schedLatencies is how long goroutines that could run have waited for a processor.
const schedLatencies = "/sched/latencies:seconds"

// allLatencies returns the scheduling latencies since the start of the process.
func allLatencies() *runtimemetrics.Float64Histogram {
	sample := []runtimemetrics.Sample{{Name: schedLatencies}}
	runtimemetrics.Read(sample)
	if sample[0].Value.Kind() != runtimemetrics.KindFloat64Histogram {
		return &runtimemetrics.Float64Histogram{}
	}
	return sample[0].Value.Float64Histogram()
}

// processorWaits converts the scheduling latencies to a metric. The collector of Prometheus' library has no
// bound between 1 and 10 ms. The sum is a lower limit, because the runtime only counts.
func processorWaits(h *runtimemetrics.Float64Histogram) prometheus.Metric {
	count, sum, buckets := uint64(0), 0.0, make(map[float64]uint64)
	// The bounds are powers of two in nanoseconds, like some of the runtime's: from 16 µs to 1 s.
	for bound, i := time.Duration(1<<14), 0; bound <= 1<<30; bound *= 2 {
		for ; i < len(h.Counts) && h.Buckets[i] < bound.Seconds(); i++ {
			count += h.Counts[i]
		}
		buckets[bound.Seconds()] = count
	}
	count = 0
	for i, n := range h.Counts {
		count, sum = count+n, sum+float64(n)*max(0, h.Buckets[i])
	}
	return prometheus.MustNewConstHistogram(processorWaitDesc, count, sum, buckets)
}
