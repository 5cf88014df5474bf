//go:build e2e

package integration

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/scheduler/metrics"
	"github.com/shoal-kv/shoal/services/gateway"
)

var rewrite = flag.Bool("rewrite", false, "write docs/reference/metrics.md")

// TestMetricsPageIsCurrent compares docs/reference/metrics.md with the metrics that a store and a scheduler
// register.
func TestMetricsPageIsCurrent(t *testing.T) {
	const file = "../../docs/reference/metrics.md"
	text := metricsPage(boardNames(t), described(storeRegistry(t)), described(schedulerRegistry(t)),
		described(gatewayRegistry(t)), described(prometheus.DefaultRegisterer.(prometheus.Collector)))
	if *rewrite {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
	}
	written, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, text, string(written), "this test writes the page with the flag -rewrite")
}

// storeRegistry returns the registry of a running store with all optional parts.
func storeRegistry(t *testing.T) *prometheus.Registry {
	ctx, cfg := t.Context(), config.NewTestConfig()
	cfg.Storage.EnableTTL = true
	c, err := local.Start(ctx, local.Options{Stores: 1, Dir: t.TempDir(), InMemory: true, Config: cfg})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	cfg.Storage.DataDir, cfg.PD.Endpoints = t.TempDir(), []string{c.PD()}
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
	pd, err := client.New(ctx, cfg.PD.Endpoints, dial, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(pd.Close)
	r := prometheus.NewRegistry()
	n, err := node.Start(ctx, cfg, pd, zap.NewNop(), r)
	require.NoError(t, err)
	t.Cleanup(n.Close)
	r.MustRegister(processMetrics(t)...)
	return r
}

func schedulerRegistry(t *testing.T) *prometheus.Registry {
	r := prometheus.NewRegistry()
	require.NoError(t, metrics.New(nil).Register(r))
	r.MustRegister(processMetrics(t)...)
	return r
}

// gatewayRegistry returns the registry of a gateway whose scheduler does not exist.
func gatewayRegistry(t *testing.T) *prometheus.Registry {
	r := prometheus.NewRegistry()
	unused, err := rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	g, err := gateway.Start(gateway.Options{Addr: "127.0.0.1:0", PD: unused[0], Registry: r})
	require.NoError(t, err)
	t.Cleanup(g.Close)
	r.MustRegister(processMetrics(t)...)
	return r
}

// processMetrics returns the metrics that each process registers for its log and its next start.
func processMetrics(t *testing.T) []prometheus.Collector {
	logger, err := log.New(log.Default())
	require.NoError(t, err)
	return []prometheus.Collector{logger.Metric(), daemon.NewNextStart("", nil).Metric()}
}

// metric is what a registry contains about a metric.
type metric struct{ labels, help string }

var descForm = regexp.MustCompile(
	`^Desc\{fqName: "(\w+)", help: (".*"), unit: "\w*", constLabels: \{.*\}, variableLabels: \{(.*)\}\}$`)

// described returns the metrics of a collector by name, including those without a value.
func described(c prometheus.Collector) map[string]metric {
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		c.Describe(descs)
	}()
	all := make(map[string]metric)
	for d := range descs {
		if m := descForm.FindStringSubmatch(d.String()); m != nil {
			help, _ := strconv.Unquote(m[2]) // the form has the quotes
			all[m[1]] = metric{labels: m[3], help: help}
		}
	}
	return all
}

// metricsPage returns the content of docs/reference/metrics.md. boards are the names that boards and alerts
// use.
func metricsPage(boards []string, store, scheduler, gateways, libraries map[string]metric) string {
	var w strings.Builder
	w.WriteString(`# Metrics

<!-- written by ` + "`make docs`" + ` from the metrics that the code registers; changes here are lost -->

A store shows its metrics at ` + "`/metrics`" + ` of its status address, a scheduler at ` + "`/metrics`" + ` of its client URLs. They have the names
that the dashboards and alerts of TiKV and PD use, as far as Shoal has a counterpart. Names that begin with ` + "`shoal_`" + ` have none
there. Some metrics with labels appear only with their first event, and ` + "`tikv_ttl_…`" + ` only with ` + "`storage.enable-ttl`" + `.
`)
	list := func(title string, metrics map[string]metric, listed func(name string) bool) {
		fmt.Fprintf(&w, "\n## %s\n\n| name | labels | meaning |\n|---|---|---|\n", title)
		for _, name := range slices.Sorted(maps.Keys(metrics)) {
			if listed(name) {
				m := metrics[name]
				fmt.Fprintf(&w, "| `%s` | %s | %s |\n", name, strings.ReplaceAll(m.labels, ",", ", "), m.help)
			}
		}
	}
	every := func(string) bool { return true }
	list("Stores", store, every)
	list("Schedulers", scheduler, every)
	list("Gateways", gateways, every)
	list("Libraries", libraries, func(name string) bool { // other tests of this process may have used PD's client
		return !strings.HasPrefix(name, "pd_client_") && slices.ContainsFunc(boards, func(b string) bool { return suffix.ReplaceAllString(b, "") == name })
	})
	w.WriteString(`
Stores and schedulers show all metrics of Prometheus' client library for Go, ` + "`go_…`" + ` and ` + "`process_…`" + `. Schedulers also show all
metrics of their embedded etcd, ` + "`etcd_…`" + `. The table has those that dashboards ask for.

## Without a counterpart

Dashboards ask for these names too, and show nothing for them.

| name | reason |
|---|---|
`)
	for _, name := range slices.Sorted(maps.Keys(noCounterpart)) {
		fmt.Fprintf(&w, "| `%s` | %s |\n", name, noCounterpart[name])
	}
	return w.String()
}
