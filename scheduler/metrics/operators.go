package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// operatorMetrics count ended operators. The collector of states reports those in flight.
type operatorMetrics struct {
	ended        *prometheus.CounterVec
	seconds      *prometheus.HistogramVec
	stepSeconds  *prometheus.HistogramVec
	regionSizes  *prometheus.HistogramVec
	directions   *prometheus.CounterVec
	hotMoves     *prometheus.CounterVec
	checked      *prometheus.CounterVec
	scattered    *prometheus.CounterVec
	distribution *prometheus.CounterVec
}

func newOperatorMetrics() operatorMetrics {
	m := operatorMetrics{
		ended: counters("schedule", "operators_count", "Operators that ended, by description and result.",
			"type", "event"),
		seconds: slowDurations("finish_operators_duration_seconds", "Duration of successful operators."),
		stepSeconds: slowDurations("finish_operator_steps_duration_seconds",
			"Duration of the steps of successful operators."),
		regionSizes: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "pd", Subsystem: "schedule", Name: "operator_region_size",
			Help:    "Size in MiB of the regions of ended operators.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 15),
		}, []string{"type"}),
		directions: counters("scheduler", "balance_direction",
			"Peers and leaders that operators moved, by source and target store.", "type", "source", "target"),
		hotMoves: counters("scheduler", "hot_region_direction",
			"Busy peers and leaders that operators moved, by source or target store.", "type", "rw", "store",
			"direction", "dim"),
		checked: counters("checker", "event_count", "Ended operators of checkers, by checker and result.", "type",
			"name"),
		scattered: counters("schedule", "scatter_operators_count", "Requests to scatter a region, by result.", "type",
			"event"),
		distribution: counters("schedule", "scatter_distribution", "Peers of scattered regions, by store.", "store",
			"is_leader"),
	}
	// A counter that begins at 0 shows its first event as a rate, too.
	for _, checker := range []string{"joint_state_checker", "split_checker", "merge_checker", "rule_checker"} {
		for _, event := range endedAs {
			m.checked.WithLabelValues(checker, event)
		}
	}
	return m
}

// slowDurations creates a histogram in seconds, from 10 ms to some hours.
func slowDurations(name, help string) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Namespace: "pd", Subsystem: "schedule", Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.01, 2, 20),
	}, []string{"type"})
}

func (m *operatorMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		m.ended, m.seconds, m.stepSeconds, m.regionSizes, m.directions, m.hotMoves, m.checked, m.scattered, m.distribution,
	}
}

var endedAs = map[operator.Status]string{
	operator.Success: "finish", operator.Canceled: "cancel", operator.Timeout: "timeout", operator.Replaced: "replace",
}

// checkerOf returns the checker that creates operators with this description; empty if there is none.
func checkerOf(desc string) string {
	switch {
	case desc == "leave-joint-state":
		return "joint_state_checker"
	case desc == "rule-split-region":
		return "split_checker"
	case desc == "merge-region":
		return "merge_checker"
	case strings.Contains(desc, "rule") || strings.HasPrefix(desc, "fix-") || desc == "promote-peer" ||
		desc == "remove-orphan-peer" || desc == "move-to-better-location":
		return "rule_checker"
	}
	return ""
}

// OperatorEnded counts an ended operator; r is its region, or nil if the region is gone.
func (m *operatorMetrics) OperatorEnded(rec operator.Record, r *cluster.Region) {
	m.ended.WithLabelValues(rec.Desc, endedAs[rec.Status]).Inc()
	if checker := checkerOf(rec.Desc); checker != "" && rec.Kind != operator.Admin {
		m.checked.WithLabelValues(checker, endedAs[rec.Status]).Inc()
	}
	if r != nil {
		m.regionSizes.WithLabelValues(rec.Desc).Observe(float64(r.Weight()))
	}
	if rec.Status != operator.Success {
		return
	}
	m.seconds.WithLabelValues(rec.Desc).Observe(rec.Finished.Sub(rec.Started).Seconds())
	for _, took := range rec.Took {
		m.stepSeconds.WithLabelValues(rec.Desc).Observe(took.Seconds())
	}
	if rec.From != 0 && rec.To != 0 {
		m.directions.WithLabelValues(rec.Desc, label(rec.From), label(rec.To)).Inc()
		m.hotMoved(rec)
	}
	if rec.Kind == operator.Scatter && r != nil {
		m.ScatteredTo(r)
	}
}

// hotMoves are the kinds of operators that spread traffic, by their descriptions.
var hotMoves = []struct{ desc, brief, how, rw string }{
	{"hot-read", "transfer", "transfer-leader", "read"},
	{"hot-read", "mv", "move-peer", "read"},
	{"hot-write", "transfer", "transfer-leader", "write"},
	{"hot-write", "mv", "move-peer", "write"},
}

// hotMoved counts an operator that spreads load. Dashboards select these by the dimension "byte".
func (m *operatorMetrics) hotMoved(rec operator.Record) {
	for _, way := range hotMoves {
		if rec.Desc == way.desc && strings.HasPrefix(rec.Brief, way.brief) {
			m.hotMoves.WithLabelValues(way.how, way.rw, label(rec.From), "out", "byte").Inc()
			m.hotMoves.WithLabelValues(way.how, way.rw, label(rec.To), "in", "byte").Inc()
		}
	}
}

// hotStore initializes the counters of a store to 0.
func (m *operatorMetrics) hotStore(store uint64) {
	for _, way := range hotMoves {
		m.hotMoves.WithLabelValues(way.how, way.rw, label(store), "out", "byte")
		m.hotMoves.WithLabelValues(way.how, way.rw, label(store), "in", "byte")
	}
}

// ScatteredTo counts the peers of a scattered region by store.
func (m *operatorMetrics) ScatteredTo(r *cluster.Region) {
	for _, p := range r.Meta.Peers {
		leads := map[bool]string{true: "true", false: "false"}[p.StoreId == r.LeaderStore()]
		m.distribution.WithLabelValues(label(p.StoreId), leads).Inc()
	}
}

// ScatterAsked counts a request to scatter a region, with its outcome.
func (m *operatorMetrics) ScatterAsked(err error) {
	event := "success"
	if err != nil {
		event = "fail"
	}
	m.scattered.WithLabelValues("region", event).Inc()
}
