package bench

import (
	"bufio"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// syncMetric counts the syncs of a store's raft log.
const syncMetric = "tikv_raftstore_raft_log_sync_total"

// syncs reads the counter of every store at its status address; it leaves out stores that do not answer.
func (s *servers) syncs() map[string]float64 {
	client := *s.security.HTTPClient()
	client.Timeout = 2 * time.Second
	counts := map[string]float64{}
	for _, addr := range s.status {
		if n, ok := metric(&client, s.security.URL(addr), syncMetric); ok {
			counts[addr] = n
		}
	}
	return counts
}

// syncsSince returns the syncs since an earlier sample. A counter that went down belongs to a restarted
// store.
func syncsSince(before, after map[string]float64) float64 {
	total := 0.0
	for addr, n := range after {
		if b := before[addr]; b <= n {
			total += n - b
		} else {
			total += n
		}
	}
	return total
}

// metric reads one metric without labels from a page in Prometheus' text format.
func metric(client *http.Client, server, name string) (float64, bool) {
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, server+"/metrics", nil)
	if err != nil {
		return 0, false
	}
	res, err := client.Do(req)
	if err != nil {
		return 0, false
	}
	defer func() { _ = res.Body.Close() }() // only reads
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		if text, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			n, err := strconv.ParseFloat(text, 64)
			return n, err == nil
		}
	}
	return 0, false
}
