package server

import (
	"sort"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/registration"
)

// metrics counts the server's work under the names that TiKV's dashboards query. It implements
// prometheus.Collector itself, because the hot path answers many commands at once, and counts a whole batch
// with two or three atomic additions.
type metrics struct {
	durations [numMethods]histogram
	failures  [numMethods]atomic.Uint64
	commands  [numMethods]atomic.Uint64 // answered ones

	// latchWait is how long commands wait for the latches of their keys. running is the number of commands that
	// hold them.
	latchWait histogram
	running   atomic.Int64
	conflicts conflicts
	busy      atomic.Uint64 // requests rejected with ServerIsBusy
	retried   atomic.Uint64 // requests rejected with any region error
	// bounced has those of them that took at most quickRejection. They are in durations too.
	bounced [numMethods]histogram

	durationDesc, failureDesc, commandDesc *prometheus.Desc
	writingDescs
}

// writingDescs describe the metrics of writing commands. In TiKV's names, the part that runs these commands
// is the scheduler.
type writingDescs struct{ writeDesc, stageDesc, latchDesc, runningDesc *prometheus.Desc }

func newMetrics() *metrics {
	label := []string{"type"}
	return &metrics{
		durationDesc: prometheus.NewDesc("tikv_grpc_msg_duration_seconds", "Time from a request's arrival to its answer.",
			label, nil),
		failureDesc: prometheus.NewDesc("tikv_grpc_msg_fail_total",
			"Requests that were answered with an error that is not a region error.", label, nil),
		commandDesc: prometheus.NewDesc("tikv_storage_command_total", "Commands that the store has answered.", label, nil),
		writingDescs: writingDescs{
			writeDesc: prometheus.NewDesc("tikv_scheduler_command_duration_seconds",
				"Time from the arrival of a command that writes to its answer.", label, nil),
			stageDesc: prometheus.NewDesc("tikv_scheduler_stage_total",
				"Commands that write: all answered ones (finish), and those of them that failed (error).",
				[]string{"type", "stage"}, nil),
			latchDesc: prometheus.NewDesc("tikv_scheduler_latch_wait_duration_seconds",
				"Time that a command waits for others that change the same keys.", label, nil),
			runningDesc: prometheus.NewDesc("tikv_scheduler_contex_total", "Commands that hold latches.", nil, nil),
		},
	}
}

// done counts n requests that were answered after d, all with the same failure or none.
func (m *metrics) done(of method, n int, d time.Duration, f request.Failure) {
	m.durations[of].observe(d, uint64(n))
	m.commands[of].Add(uint64(n))
	if f.Text != "" {
		m.failures[of].Add(uint64(n))
	}
	if f.Region != nil {
		m.retried.Add(uint64(n))
		if d <= quickRejection {
			m.bounced[of].observe(d, uint64(n))
		}
	}
	if f.Region.GetServerIsBusy() != nil {
		m.busy.Add(uint64(n))
	}
}

// points returns the number of answered commands that usually read or write few keys.
func (m *metrics) points() uint64 {
	return m.commands[rawGet].Load() + m.commands[rawPut].Load() + m.commands[kvGet].Load() +
		m.commands[kvPrewrite].Load() + m.commands[kvAtomic].Load() + m.commands[kvValidate].Load()
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- m.durationDesc
	ch <- m.failureDesc
	ch <- m.commandDesc
	ch <- m.writeDesc
	ch <- m.stageDesc
	ch <- m.latchDesc
	ch <- m.runningDesc
	m.conflicts.Describe(ch)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for i := range methods {
		name := methods[i].name
		ch <- m.durations[i].collect(m.durationDesc, name)
		ch <- prometheus.MustNewConstMetric(m.failureDesc, prometheus.CounterValue, float64(m.failures[i].Load()), name)
		all, failed := m.commands[i].Load(), m.failures[i].Load()
		ch <- prometheus.MustNewConstMetric(m.commandDesc, prometheus.CounterValue, float64(all), name)
		if methods[i].writes {
			ch <- m.durations[i].collect(m.writeDesc, name)
			ch <- prometheus.MustNewConstMetric(m.stageDesc, prometheus.CounterValue, float64(all), name, "finish")
			ch <- prometheus.MustNewConstMetric(m.stageDesc, prometheus.CounterValue, float64(failed), name, "error")
		}
	}
	ch <- m.latchWait.collect(m.latchDesc, "raw_atomic")
	ch <- prometheus.MustNewConstMetric(m.runningDesc, prometheus.GaugeValue, float64(m.running.Load()))
	m.conflicts.Collect(ch)
}

const numBuckets = registration.Buckets - 1

// bucketBounds are upper bounds that double from 50 µs to 26 s, as TiKV's dashboards expect.
var bucketBounds = func() (bounds [numBuckets]time.Duration) {
	for i := range bounds {
		bounds[i] = registration.RequestBound << i
	}
	return bounds
}()

// histogram counts durations. The last count is for durations above all bounds.
type histogram struct {
	counts [numBuckets + 1]atomic.Uint64
	sum    atomic.Uint64 // nanoseconds
}

func (h *histogram) observe(d time.Duration, n uint64) {
	i := sort.Search(numBuckets, func(i int) bool { return d <= bucketBounds[i] })
	h.counts[i].Add(n)
	h.sum.Add(uint64(max(d, 0)) * n)
}

func (h *histogram) collect(desc *prometheus.Desc, name string) prometheus.Metric {
	cumulative := make(map[float64]uint64, numBuckets)
	total := uint64(0)
	for i, bound := range bucketBounds {
		total += h.counts[i].Load()
		cumulative[bound.Seconds()] = total
	}
	total += h.counts[numBuckets].Load()
	return prometheus.MustNewConstHistogram(desc, total, time.Duration(h.sum.Load()).Seconds(), cumulative, name)
}
