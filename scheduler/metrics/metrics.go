// Package metrics (internal) contains the scheduler's metrics. They have the names that PD's dashboards and
// alerts use; docs/reference/metrics.md lists them, and also those that do not exist here. Events are counted
// when they happen; states are computed when metrics are collected (states.go).
package metrics

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/shoal-kv/shoal/audit"
)

// Metrics are the scheduler's metrics.
type Metrics struct {
	callMetrics
	heartbeatMetrics
	operatorMetrics
	leaseMetrics
	states *states
}

// New creates the metrics of a scheduler.
func New(s Scheduler) *Metrics {
	return &Metrics{newCallMetrics(), newHeartbeatMetrics(), newOperatorMetrics(), newLeaseMetrics(), newStates(s)}
}

// StoreHeartbeat counts a store's heartbeat.
func (m *Metrics) StoreHeartbeat(store uint64, began time.Time) {
	m.storeHeartbeatSeconds.WithLabelValues(label(store)).Observe(time.Since(began).Seconds())
	m.hotStore(store)
}

func (m *Metrics) collectors() []prometheus.Collector {
	list := append(m.callMetrics.collectors(), m.leaseMetrics.collectors()...)
	for _, c := range append(m.heartbeatMetrics.collectors(), m.operatorMetrics.collectors()...) {
		list = append(list, ofStores{c, m.states.scheduler})
	}
	return append(list, m.states)
}

// Register adds the metrics to a registry.
func (m *Metrics) Register(r *prometheus.Registry) error {
	for _, c := range m.collectors() {
		if err := r.Register(c); err != nil {
			m.Unregister(r)
			return errors.Annotate(err, "register metrics: does another scheduler use this registry?")
		}
	}
	return nil
}

// Unregister removes the metrics from a registry.
func (m *Metrics) Unregister(r *prometheus.Registry) {
	for _, c := range m.collectors() {
		r.Unregister(c)
	}
}

// Handler serves the metrics of the scheduler and of its embedded etcd.
func (m *Metrics) Handler(r *prometheus.Registry) http.Handler {
	return audit.Metrics(prometheus.Gatherers{r, prometheus.GathererFunc(etcdMetrics)})
}

// etcdMetrics returns etcd's metrics from the default registry, without the other contents of that registry.
func etcdMetrics() ([]*dto.MetricFamily, error) {
	all, err := prometheus.DefaultGatherer.Gather()
	var own []*dto.MetricFamily
	for _, family := range all {
		if strings.HasPrefix(family.GetName(), "etcd_") {
			own = append(own, family)
		}
	}
	return own, err
}

func counters(subsystem, name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "pd", Subsystem: subsystem, Name: name, Help: help},
		labels)
}

// durations creates a histogram in seconds, from 5 µs to some seconds.
func durations(subsystem, name, help string, labels ...string) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Namespace: "pd", Subsystem: subsystem, Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.000005, 2,
			20),
	}, labels)
}

// storeLabel is the prefix of label values that name a store; the store's id follows.
const storeLabel = "store-"

func label(store uint64) string { return storeLabel + strconv.FormatUint(store, 10) }
