package cdc

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/keys"
)

var (
	feedRegions = prometheus.NewDesc("tikv_cdc_captured_region_total", "Regions of this store with change feeds.", nil, nil)
	feedScans   = prometheus.NewDesc("tikv_cdc_scan_tasks",
		"Change feeds that have not sent all existing changes yet (total), and pages that are being read for them (ongoing).",
		[]string{"type"}, nil)
	feedMemory = prometheus.NewDesc("tikv_cdc_sink_memory_bytes", "Changes that wait for the clients of change feeds.",
		nil, nil)
	feedLag = prometheus.NewDesc("tikv_cdc_min_resolved_ts_lag",
		"Age of the oldest resolved timestamp of all change feeds, in milliseconds.", nil, nil)
	feedLate = prometheus.NewDesc("shoal_cdc_late_changes_total",
		"Changes that were not sent, because their timestamps contradict a resolved one. A record that is written again is one.",
		nil, nil)
	feedMissing = prometheus.NewDesc("shoal_cdc_missing_values_total",
		"Changes that were not sent, because their values were destroyed with a range.", nil, nil)
)

// Describe implements prometheus.Collector.
func (f *Feeds) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{feedRegions, feedScans, feedMemory, feedLag, feedLate, feedMissing} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (f *Feeds) Collect(ch chan<- prometheus.Metric) {
	f.mu.Lock()
	s := f.machine.Stats()
	f.mu.Unlock()
	lag := uint64(0)
	if now := uint64(time.Now().UnixMilli()); s.Resolved > 0 {
		lag = now - min(now, keys.Physical(s.Resolved))
	}
	gauge := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	gauge(feedRegions, uint64(s.Regions))
	gauge(feedScans, uint64(s.Starting), "total")
	gauge(feedScans, uint64(s.Pages), "ongoing")
	gauge(feedMemory, uint64(s.Bytes))
	gauge(feedLag, lag)
	ch <- prometheus.MustNewConstMetric(feedLate, prometheus.CounterValue, float64(s.Late))
	ch <- prometheus.MustNewConstMetric(feedMissing, prometheus.CounterValue, float64(s.Missing))
}
