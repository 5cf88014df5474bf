package history

import (
	"math"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
)

// Series has a value for each step. A missing one is NaN, and null in JSON: a store that sends no numbers
// must not look idle.
type Series []float64

var missing = math.NaN()

// MarshalJSON implements json.Marshaler. It writes four significant digits.
func (s Series) MarshalJSON() ([]byte, error) {
	out := []byte{'['}
	for i, v := range s {
		if i > 0 {
			out = append(out, ',')
		}
		if math.IsNaN(v) {
			out = append(out, "null"...)
		} else {
			out = strconv.AppendFloat(out, v, 'g', 4, 64)
		}
	}
	return append(out, ']'), nil
}

// peak returns the highest value; -1 if all are missing.
func (s Series) peak() float64 {
	peak := -1.0
	for _, v := range s {
		if v > peak {
			peak = v
		}
	}
	return peak
}

// sum is one step of one store, or of several.
type sum struct {
	// reads, writes and syncs are per second, like the next three.
	reads, writes, syncs       rates
	failed, retried, conflicts float64
	// cpu is in processors; memory and disk are in bytes.
	cpu, cpuMost, memory, memoryMost, disk float64
	// counted is the number of stores that have sent their activity, and reported of those with any heartbeat.
	counted, reported int
}

// rates is a histogram of events per second.
type rates [registration.Buckets]float64

// add adds a store's step, whose counts are those of covered milliseconds.
func (s *sum) add(c *cell, covered uint32) {
	if c.Heard {
		s.reported++
		s.disk += float64(c.Disk)
	}
	if c.Covered == 0 {
		return
	}
	s.counted++
	per := second / float64(covered)
	for i := range registration.Buckets {
		s.reads[i] += float64(c.Reads[i]) * per
		s.writes[i] += float64(c.Writes[i]) * per
		s.syncs[i] += float64(c.Syncs[i]) * per
	}
	s.failed += float64(c.Failed) * per
	s.retried += float64(c.Retried) * per
	s.conflicts += float64(c.Conflicts) * per
	cpu := float64(c.CPU) / float64(c.Covered)
	s.cpu, s.cpuMost = s.cpu+cpu, max(s.cpuMost, cpu)
	s.memory, s.memoryMost = s.memory+float64(c.Memory), max(s.memoryMost, float64(c.Memory))
}

func (r *rates) total() (total float64) {
	for _, n := range r {
		total += n
	}
	return total
}

// quantile returns seconds. Like histogram_quantile of Prometheus, it interpolates linearly within a bucket,
// and returns the lower bound of the last one.
func (r *rates) quantile(q float64, first time.Duration) float64 {
	rank, lower, upper := q*r.total(), 0.0, first.Seconds()
	if rank == 0 {
		return missing
	}
	for _, n := range r[:len(r)-1] {
		if rank <= n {
			return lower + (upper-lower)*rank/n
		}
		rank, lower, upper = rank-n, upper, 2*upper
	}
	return lower
}

// metric computes a value from a step.
type metric struct {
	name string
	// byStore is set if charts compare the stores by this metric.
	byStore bool
	value   func(*sum) float64
}

// metrics are the series of Charts. Rates are per second, latencies in seconds, sizes in bytes. CPU and
// memory are averages, not sums, because stores may share a process.
var metrics = []metric{
	{"requests", true, func(s *sum) float64 { return s.reads.total() + s.writes.total() }},
	{"reads", false, func(s *sum) float64 { return s.reads.total() }},
	{"writes", false, func(s *sum) float64 { return s.writes.total() }},
	{"read_p50", false, func(s *sum) float64 { return s.reads.quantile(0.5, registration.RequestBound) }},
	{"read_p99", true, func(s *sum) float64 { return s.reads.quantile(0.99, registration.RequestBound) }},
	{"write_p50", false, func(s *sum) float64 { return s.writes.quantile(0.5, registration.RequestBound) }},
	{"write_p99", true, func(s *sum) float64 { return s.writes.quantile(0.99, registration.RequestBound) }},
	{"sync_p50", false, func(s *sum) float64 { return s.syncs.quantile(0.5, registration.SyncBound) }},
	{"sync_p99", true, func(s *sum) float64 { return s.syncs.quantile(0.99, registration.SyncBound) }},
	{"errors", true, func(s *sum) float64 { return s.failed + s.retried }},
	{"failed", false, func(s *sum) float64 { return s.failed }},
	{"retried", false, func(s *sum) float64 { return s.retried }},
	{"conflicts", true, func(s *sum) float64 { return s.conflicts }},
	{"cpu", true, func(s *sum) float64 { return s.cpu / float64(s.counted) }},
	{"cpu_most", false, func(s *sum) float64 { return s.cpuMost }},
	{"memory", true, func(s *sum) float64 { return s.memory / float64(s.counted) }},
	{"memory_most", false, func(s *sum) float64 { return s.memoryMost }},
	{diskMetric, true, func(s *sum) float64 { return s.disk }},
}

// diskMetric is the only metric that stores of earlier releases report.
const diskMetric = "disk"

func (m metric) series(steps []sum) Series {
	s := make(Series, len(steps))
	for i := range steps {
		if s[i] = missing; steps[i].counted > 0 || m.name == diskMetric && steps[i].reported > 0 {
			s[i] = m.value(&steps[i])
		}
	}
	return s
}
