package closedts

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/keys"
)

// The metrics of closed timestamps have TiKV's names, in which a closed timestamp is a resolved one.
var (
	leastClosedDesc = prometheus.NewDesc("tikv_resolved_ts_min_resolved_ts",
		"The least closed timestamp of the regions that the store leads, or 0.", nil, nil)
	closedGapDesc = prometheus.NewDesc("tikv_resolved_ts_min_resolved_ts_gap_millis",
		"How far the least closed timestamp of the regions that the store leads is behind the scheduler's clock.", nil, nil)
	closedRegionDesc = prometheus.NewDesc("tikv_resolved_ts_min_resolved_ts_region",
		"The region that the store leads with the least closed timestamp, or 0.", nil, nil)
	replicaGapDesc = prometheus.NewDesc("tikv_resolved_ts_min_follower_safe_ts_gap_millis",
		"How far the least closed timestamp of the store's followers is behind the scheduler's clock.", nil, nil)
	extraTicksDesc = prometheus.NewDesc("shoal_resolved_ts_extra_ticks_total",
		"Times that the store has computed closed timestamps ahead of its schedule, because a watcher or gc waited.", nil, nil)
)

// Describe implements prometheus.Collector.
func (c *Service) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		leastClosedDesc, closedGapDesc, closedRegionDesc, replicaGapDesc, extraTicksDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *Service) Collect(ch chan<- prometheus.Metric) {
	c.mu.Lock()
	led, followed, now := c.replicas.Slowest(true), c.replicas.Slowest(false), c.latest
	c.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(extraTicksDesc, prometheus.CounterValue, float64(c.extraTicks.Load()))
	gap := func(ts uint64) float64 {
		if ts == 0 {
			return 0
		}
		return float64(keys.Physical(max(now, ts)) - keys.Physical(ts))
	}
	for d, value := range map[*prometheus.Desc]float64{
		leastClosedDesc: float64(led.Timestamp), closedGapDesc: gap(led.Timestamp), closedRegionDesc: float64(led.RegionID),
		replicaGapDesc: gap(followed.Timestamp),
	} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
}
