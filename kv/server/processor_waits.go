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

// leastSamples is the number of latencies from which a 99th percentile is taken. A store with little load
// has a few dozen in an interval, and their percentile would be their maximum. Single late goroutines would
// then slow down the long reads of a machine that is mostly idle.
const leastSamples = 1000

// recentLatencies is a histogram of the latest scheduling latencies.
type recentLatencies struct {
	// all is the argument of the last update. weights has the recent part of each of its buckets.
	all     *runtimemetrics.Float64Histogram
	weights []float64
	total   float64
}

// update adds what is new in the latencies of the process. The earlier ones keep only as much weight as the
// new ones lack to be leastSamples.
func (r *recentLatencies) update(all *runtimemetrics.Float64Histogram) {
	if r.all == nil { // the start of the process is not recent
		r.all, r.weights, r.total = all, make([]float64, len(all.Counts)), leastSamples
	}
	added := 0.0
	for i, n := range all.Counts {
		added += float64(n - r.all.Counts[i])
	}
	kept := max(0, leastSamples-added) / r.total
	for i, n := range all.Counts {
		r.weights[i] = kept*r.weights[i] + float64(n-r.all.Counts[i])
	}
	r.all, r.total = all, max(added, leastSamples)
}

// p99 returns the lower bound of the bucket with the 99th percentile.
func (r *recentLatencies) p99() time.Duration {
	above := r.total / 100
	for i := len(r.weights) - 1; i > 0; i-- {
		if above -= r.weights[i]; above < 0 {
			return time.Duration(r.all.Buckets[i] * float64(time.Second))
		}
	}
	return 0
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
