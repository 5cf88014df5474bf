//go:build clients

package sdk

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// span is a span of a client or of the gateway.
type span struct{ Name, Trace, ID, Parent, Error string }

// collector receives the gateway's spans.
type collector struct {
	collectorpb.UnimplementedTraceServiceServer
	mu    sync.Mutex
	spans []span
	// text has all that the gateway has sent.
	text string
}

func (c *collector) Export(_ context.Context, r *collectorpb.ExportTraceServiceRequest,
) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.text += r.String()
	for _, process := range r.ResourceSpans {
		for _, scope := range process.ScopeSpans {
			for _, s := range scope.Spans {
				id, parent := hex.EncodeToString(s.SpanId), hex.EncodeToString(s.ParentSpanId)
				c.spans = append(c.spans, span{Name: s.Name, Trace: hex.EncodeToString(s.TraceId), ID: id, Parent: parent})
			}
		}
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

func startCollector(t *testing.T) (c *collector, url string) {
	listener, err := net.Listen("tcp", process.FreeAddresses(t, 1)[0])
	require.NoError(t, err)
	c, server := new(collector), grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(server, c)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return c, "http://" + listener.Addr().String()
}

// paths returns for each span of a trace the names from the root down to it. A span with an error has a "!".
func paths(spans []span, trace string) (all []string) {
	spans = slices.DeleteFunc(spans, func(s span) bool { return s.Trace != trace })
	var path func(id string) string
	path = func(id string) string {
		at := slices.IndexFunc(spans, func(s span) bool { return s.ID == id })
		if at < 0 {
			return ""
		}
		if spans[at].Error != "" {
			return path(spans[at].Parent) + "/" + spans[at].Name + "!"
		}
		return path(spans[at].Parent) + "/" + spans[at].Name
	}
	for _, s := range spans {
		all = append(all, path(s.ID))
	}
	return all
}

// Each client has a keyspace with its name. TestOneTraceExplainsAnUpdate of package shoal covers Go.
func TestOneTraceShowsTheClientTheGatewayAndTheStore(t *testing.T) {
	t.Parallel()
	flags := quickStores(t, `slow-log-threshold = "1ns"`)
	c := process.Setup{Schedulers: 1, Stores: 1, StoreFlags: flags}.Start(t, process.Binary(t))
	for _, language := range overHTTP {
		c.Run("ctl", "keyspace", "create", language)
	}
	collected, url := startCollector(t)
	g, packages := launchGateway(t, c, "--otlp-endpoint", url), presentClients(t)
	traces := map[string][]span{}
	for _, language := range overHTTP {
		// The store limits its lines, so the first run may have none.
		for runs := 0; runs == 0 || !strings.Contains(c.Stores[0].Output(), "[trace-id="+traces[language][0].Trace); runs++ {
			require.Less(t, runs, 20, "%s: no slow request has the trace's ID", language)
			cmd := packages.python(t, packages.path("python/tests/traced.py"), g.url, language)
			if language == "typescript" {
				cmd = packages.node(t, "traced.js", g.url, language)
			}
			var spans []span
			require.NoError(t, json.Unmarshal([]byte(succeeds(t, cmd)), &spans))
			traces[language] = spans
		}
	}
	g.Stop() // it exports its last spans
	collected.mu.Lock()
	defer collected.mu.Unlock()
	require.Contains(t, collected.text, "shoal-gateway")
	require.Contains(t, collected.text, "restock")
	require.NotContains(t, collected.text, "stock/", "the gateway's spans have no keys")
	for language, spans := range traces {
		require.Subset(t, paths(slices.Concat(spans, collected.spans), spans[0].Trace), []string{
			"/request/shoal.update/shoal.attempt!/shoal.scan/GET scan",
			"/request/shoal.update/shoal.attempt!/shoal.commit!/POST atomic",
			"/request/shoal.update/shoal.attempt/shoal.commit/POST atomic",
		}, language)
		lost := slices.IndexFunc(spans, func(s span) bool { return s.Name == "shoal.attempt" && s.Error != "" })
		require.Regexp(t, `stock/pears.* in the scanned range from .*stock/.* to .*stock0`, spans[lost].Error, language)
		require.Eventually(t, func() bool {
			out, _ := c.Command("ctl", "txn", "contention", "--keyspace", language).Output()
			return strings.Contains(string(out), "checkout größe\ufffd") && strings.Contains(string(out), "restock")
		}, timeout, 10*often, language)
	}
}
