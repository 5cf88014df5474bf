package audit

import (
	"context"
	stderrors "errors"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/shoal-kv/shoal/proto/access"
)

// The metrics need no grant. But some series name the keyspaces of all tenants, with their sizes, or the
// destinations of backups, and only a caller with the right monitor gets these.

const metricsRoute = "GET /metrics"

// SeeNamedMetrics is the request that a caller without the right monitor is refused in the metrics.
const SeeNamedMetrics = "see the metrics of keyspaces and backups"

// withoutNames is the key of a context whose caller must not get these series.
type withoutNames struct{}

// limitMetrics marks a request for the metrics, unless its caller may see all series.
func (g Guard) limitMetrics(r *http.Request, caller string) *http.Request {
	rules, err := g.Rules(r.Context())
	hides := err != nil // a process that starts still serves its other metrics
	if err == nil && rules != nil {
		if denied, ok := stderrors.AsType[*access.DeniedError](rules.Of(caller).CheckMonitor(SeeNamedMetrics)); ok {
			g.Denied(g.Security.HTTPOrigin(r), denied, rules.Enforced)
			hides = rules.Enforced
		}
	}
	if hides {
		return r.WithContext(context.WithValue(r.Context(), withoutNames{}, true))
	}
	return r
}

// Metrics returns the handler of the metrics behind a Guard.
func Metrics(all prometheus.Gatherer) http.Handler {
	isName := func(l *dto.LabelPair) bool { return l.GetName() == "keyspace" || l.GetName() == "destination" }
	hasName := func(m *dto.Metric) bool { return slices.ContainsFunc(m.Label, isName) }
	isNamed := func(f *dto.MetricFamily) bool { return slices.ContainsFunc(f.Metric, hasName) }
	whole := promhttp.HandlerFor(all, promhttp.HandlerOpts{})
	limited := promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := all.Gather()
		return slices.DeleteFunc(families, isNamed), err
	}), promhttp.HandlerOpts{})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(withoutNames{}) != nil {
			limited.ServeHTTP(w, r)
		} else {
			whole.ServeHTTP(w, r)
		}
	})
}
