//go:build e2e

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/settle"
)

// TestEveryMetricOfTheBoards checks all metric names that TiKV's dashboards and alerts use: a real store or
// scheduler has each of them, or there is a reason why not.
func TestEveryMetricOfTheBoards(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(4), shoaltest.OnDisk())
	use(t, c)
	names := boardNames(t)
	var pages map[string]string // by service
	shows := func() bool {
		pages = map[string]string{"store": storePages(t, c), "scheduler": page(t, c.PD()+"/metrics")}
		return len(missing(names, pages)) == 0
	}
	for deadline := time.Now().Add(time.Minute); !shows(); {
		require.True(t, time.Now().Before(deadline), "not shown, and without a reason: %s", missing(names, pages))
	}
	var shownThough []string
	for name := range noCounterpart {
		require.Contains(t, names, name, "no board asks for %s", name)
		for _, p := range pages {
			if shown(p, name) {
				shownThough = append(shownThough, name)
			}
		}
	}
	require.Empty(t, shownThough, "shown, though there is a reason not to")
	pages["process"] = processPage(t)
	requireOwnExpressions(t, pages)
}

// processPage returns the metrics of a process, which a cluster inside the test does not have.
func processPage(t *testing.T) string {
	registry, answer := prometheus.NewRegistry(), httptest.NewRecorder()
	registry.MustRegister(processMetrics(t)...)
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	return answer.Body.String()
}

// use performs some of every operation that has a metric.
func use(t *testing.T, c *shoaltest.Cluster) {
	cli := connect(t, c)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for i := range 50 {
		require.NoError(t, cli.Put(ctx, fmt.Appendf(nil, "k%02d", i), []byte(strings.Repeat("v", 1000))))
	}
	_, err := cli.Get(ctx, []byte("k01"))
	require.NoError(t, err)
	_, _, err = cli.SetAtomicForCAS(true).CompareAndSwap(ctx, []byte("cas"), nil, []byte("1"))
	require.NoError(t, err)
	id, peers, leader := settledRegion(t, c)
	free := uint64(1)
	for slices.Contains(peers, free) || !hasStore(t, c, free) {
		free++
	}
	from := peers[0]
	if from == leader {
		from = peers[1]
	}
	operate(t, c, fmt.Sprintf(`{"name":"transfer-peer","region_id":%d,"from_store_id":%d,"to_store_id":%d}`, id, from,
		free))
	operate(t, c, fmt.Sprintf(`{"name":"scatter-regions","region_ids":[%d],"group":"g"}`, id))
	post(t, c, "/store/1/label", `{"zone":"z1"}`)
	askForTimeAndRegions(t, ctx, c)
	c.StopStore(3)
	require.Eventually(t, func() bool {
		return strings.Contains(storePages(t, c), "tikv_server_report_failure_msg_total{")
	}, time.Minute, 100*time.Millisecond)
	c.StartStore(3)
	drainForGood(t, c)
}

// drainForGood begins to drain a store that has a replica, and stops all moves, so that the store stays in
// this state.
func drainForGood(t *testing.T, c *shoaltest.Cluster) {
	require.Equal(t, http.StatusOK, post(t, c, "/config", `{"schedule.halt-scheduling":"true"}`))
	_, stores, _ := settledRegion(t, c)
	req, err := http.NewRequest(http.MethodDelete, fmt.Sprintf("http://%s/pd/api/v1/store/%d", c.PD(), stores[0]), nil)
	require.NoError(t, err)
	res, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
}

// askForTimeAndRegions sends requests over streams, as only newer clients do.
func askForTimeAndRegions(t *testing.T, ctx context.Context, c *shoaltest.Cluster) {
	conn, err := grpc.NewClient(c.PD(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	pd := pdpb.NewPDClient(conn)
	members, err := pd.GetMembers(ctx, &pdpb.GetMembersRequest{})
	require.NoError(t, err)
	header := &pdpb.RequestHeader{ClusterId: members.GetHeader().GetClusterId()}
	times, err := pd.Tso(ctx)
	require.NoError(t, err)
	require.NoError(t, times.Send(&pdpb.TsoRequest{Header: header, Count: 3}))
	_, err = times.Recv()
	require.NoError(t, err)
	regions, err := pd.QueryRegion(ctx)
	require.NoError(t, err)
	require.NoError(t, regions.Send(&pdpb.QueryRegionRequest{Header: header, Keys: [][]byte{[]byte("a")}}))
	_, err = regions.Recv()
	require.NoError(t, err)
}

func post(t *testing.T, c *shoaltest.Cluster, path, body string) int {
	res, err := http.Post("http://"+c.PD()+"/pd/api/v1"+path, "application/json", strings.NewReader(body))
	require.NoError(t, err)
	defer res.Body.Close()
	return res.StatusCode
}

// operate requests an operator until the scheduler accepts it, and waits until the cluster has settled.
func operate(t *testing.T, c *shoaltest.Cluster, body string) {
	t.Helper()
	require.Eventually(t, func() bool {
		return post(t, c, "/operators", body) == http.StatusOK
	}, time.Minute, 50*time.Millisecond, body)
	settle.At(c.PD()).Wait(t, 3)
}

// settledRegion waits until the cluster has settled, and returns its first region.
func settledRegion(t *testing.T, c *shoaltest.Cluster) (id uint64, stores []uint64, leader uint64) {
	ask := settle.At(c.PD())
	ask.Wait(t, 3)
	var list struct{ Regions []process.Region }
	require.True(t, ask("/pd/api/v1/regions", &list))
	r := list.Regions[0]
	for _, p := range r.Peers {
		stores = append(stores, p.Store)
	}
	return r.ID, stores, r.Leader.Store
}

func hasStore(t *testing.T, c *shoaltest.Cluster, id uint64) bool {
	_, ok := storeAddresses(t, c)[id]
	require.Less(t, id, uint64(1000), "no store is free")
	return ok
}

// storeAddresses returns the addresses of the stores' status servers.
func storeAddresses(t *testing.T, c *shoaltest.Cluster) map[uint64]string {
	var list struct {
		Stores []struct {
			Store struct {
				ID     uint64 `json:"id"`
				Status string `json:"status_address"`
			} `json:"store"`
		} `json:"stores"`
	}
	require.NoError(t, json.Unmarshal([]byte(page(t, c.PD()+"/pd/api/v1/stores")), &list))
	all := make(map[uint64]string)
	for _, s := range list.Stores {
		all[s.Store.ID] = s.Store.Status
	}
	return all
}

// storePages returns the metrics of all stores, one after the other, because no store performs every
// operation.
func storePages(t *testing.T, c *shoaltest.Cluster) (all string) {
	for _, address := range storeAddresses(t, c) {
		res, err := (&http.Client{Timeout: 30 * time.Second}).Get("http://" + address + "/metrics")
		if err != nil {
			continue // the store is stopped
		}
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		all += string(text)
	}
	return all
}

func page(t *testing.T, url string) string {
	if !strings.HasPrefix(url, "http") {
		url = "http://" + url
	}
	res, err := (&http.Client{Timeout: 30 * time.Second}).Get(url)
	require.NoError(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, res.StatusCode, string(text))
	return string(text)
}

// laterBoards are dashboards that Shoal does not promise to support. Their additional metrics need not all
// exist.
var laterBoards = []string{"tikv_raw.json", "tikv_trouble_shooting.json"}

// boardNames returns the names in the file, except those that only the later dashboards use.
func boardNames(t *testing.T) []string {
	text, err := os.ReadFile("testdata/metric-names.txt")
	require.NoError(t, err)
	names, later := map[string]bool{}, false
	for _, line := range strings.Split(string(text), "\n") {
		switch {
		case strings.HasPrefix(line, "#"):
			later = slices.ContainsFunc(laterBoards, func(b string) bool { return strings.Contains(line, b) })
		case line != "" && !later:
			names[line] = true
		}
	}
	require.Greater(t, len(names), 150)
	return slices.Sorted(maps.Keys(names))
}

var suffix = regexp.MustCompile(`_(bucket|count|sum)$`)

// missing returns the names that are on no page and have no reason to be absent. A histogram must have an
// observation.
func missing(names []string, pages map[string]string) (list []string) {
	for _, name := range names {
		if noCounterpart[name] != "" || notAlone[name] != "" || shown(pages["store"], name) ||
			shown(pages["scheduler"], name) {
			continue
		}
		list = append(list, name)
	}
	return list
}

func shown(page, name string) bool {
	return strings.Contains(page, "\n"+name+"{") || strings.Contains(page, "\n"+name+" ")
}
