//go:build e2e

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/metrics"

	"github.com/shoal-kv/shoal/shoaltest"
)

// While regions split under load, no client has to ask the scheduler again. Before such a request, the client
// library waits for a quarter to half a second; the other waits at a split are a few milliseconds each.
func TestClientsDoNotWaitForTheSchedulerAtASplit(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3))
	cli := connect(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const keys = 1000
	key := func(i int) []byte { return fmt.Appendf(nil, "key%04d", i) }
	require.NoError(t, cli.Put(ctx, key(0), []byte("v")))
	before := schedulerWaits(t)

	stop := make(chan struct{})
	var clients sync.WaitGroup
	for w := range 16 {
		clients.Go(func() {
			for i := w; ; i += 17 {
				select {
				case <-stop:
					return
				default:
				}
				if _, err := cli.Get(ctx, key(i%keys)); err != nil {
					t.Errorf("get: %v", err)
					return
				}
			}
		})
	}
	for i := 1; i < 6; i++ {
		splitRegion(t, c.PD(), string(key(i*keys/6)))
	}
	close(stop)
	clients.Wait()
	require.Equal(t, before, schedulerWaits(t))
}

// splitRegion divides the region with the last keys, and waits until the scheduler knows all parts.
func splitRegion(t *testing.T, pd, key string) {
	before := len(boundaries(t, pd))
	var last struct {
		ID uint64 `json:"id"`
	}
	res, err := http.Get("http://" + pd + "/pd/api/v1/region/key/" + url.PathEscape(key))
	require.NoError(t, err)
	require.NoError(t, json.NewDecoder(res.Body).Decode(&last))
	require.NoError(t, res.Body.Close())
	order := fmt.Sprintf(`{"name":"split-region","region_id":%d,"policy":"usekey","keys":["%x"]}`, last.ID, key)
	res, err = http.Post("http://"+pd+"/pd/api/v1/operators", "application/json", strings.NewReader(order))
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, res.StatusCode)
	require.NoError(t, res.Body.Close())
	require.Eventually(t, func() bool { return len(boundaries(t, pd)) > before }, time.Minute, 20*time.Millisecond)
}

// schedulerWaits returns how often clients in this process have waited before they asked the scheduler again.
func schedulerWaits(t *testing.T) (n uint64) {
	observer, err := metrics.TiKVBackoffHistogram.GetMetricWithLabelValues("pdRPC")
	require.NoError(t, err)
	var m dto.Metric
	require.NoError(t, observer.(prometheus.Metric).Write(&m))
	return m.GetHistogram().GetSampleCount()
}
