package gateway

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// metrics have no key and no caller's name as a label: those are unlimited, and every caller can read the
// page.
type metrics struct {
	requests                       *prometheus.CounterVec
	durations                      *prometheus.HistogramVec
	retries, undetermined, audited prometheus.Counter
	page                           http.Handler
}

func newMetrics(g *Gateway, r *prometheus.Registry) *metrics {
	in, started := promauto.With(r), time.Now()
	counter := func(name, help string) prometheus.Counter {
		return in.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	gauge := func(name, help string, value func() float64) {
		in.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	gauge("shoal_http_watchers", "Streams and long polls in progress.",
		func() float64 { return float64(g.limits.watchers()) })
	gauge("shoal_http_feeds", "Change feeds that the gateway receives from the stores.", func() float64 {
		n, _ := g.feeds.running()
		return float64(n)
	})
	gauge("shoal_http_feed_lag_seconds", "Age of the oldest resolved timestamp of a shared change feed.", func() float64 {
		s := g.states.current.Load()
		if _, least := g.feeds.running(); least != 0 {
			return max(0, (timestamp.Time(s.Timestamp).Sub(timestamp.Time(least)) + time.Since(s.read)).Seconds())
		}
		return 0
	})
	gauge("shoal_http_grants_age_seconds", "Time since the gateway has read grants, tokens and keyspaces, or has started.",
		func() float64 { return min(time.Since(g.states.current.Load().read), time.Since(started)).Seconds() })
	m := &metrics{
		requests: in.NewCounterVec(prometheus.CounterOpts{
			Name: "shoal_http_requests_total", Help: "Requests that have ended, by route and HTTP status.",
		}, []string{"route", "code"}),
		durations: in.NewHistogramVec(prometheus.HistogramOpts{
			Name: "shoal_http_request_duration_seconds", Help: "Duration of requests, without streams and long polls.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 18),
		}, []string{"route"}),
		retries:      counter("shoal_http_retries_total", "Writes that have begun again after a conflict or a rollback."),
		undetermined: counter("shoal_http_undetermined_total", "Writes whose outcome is unknown (status 504)."),
		audited:      counter("shoal_http_audited_total", "Requests that no grant allows, and that were served in audit mode."),
		page:         promhttp.HandlerFor(r, promhttp.HandlerOpts{MaxRequestsInFlight: 4}),
	}
	for _, code := range []string{"503", "504"} { // a rate misses the first events of a counter that did not exist
		for route := range routes {
			m.requests.WithLabelValues(route, code)
		}
	}
	return m
}

func (m *metrics) observe(c *call, took time.Duration) {
	if c.r.URL.Path == "/health" { // it fails at each stop, which is no failure of a request
		return
	}
	route := cmp.Or(c.route, "other")
	m.requests.WithLabelValues(route, strconv.Itoa(c.status)).Inc()
	if !c.waits() {
		m.durations.WithLabelValues(route).Observe(took.Seconds())
	}
}
