package bench

import (
	"bufio"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// RaftWork is what all stores together have done for one operation. It shows how well operations share
// messages and syncs. Heartbeats count too, so the figures rise when the rate falls.
type RaftWork struct {
	// Messages are raft's, and Frames are the messages of the streams between stores, which carry them.
	Messages float64 `json:"messages"`
	Frames   float64 `json:"frames"`
	// Entries counts each entry of a raft log once for each replica.
	Entries float64 `json:"entries"`
	Syncs   float64 `json:"syncs"`
}

// The stores' counters for the fields of RaftWork.
const (
	messageMetric = "tikv_server_raft_message_sent_total"
	frameMetric   = "tikv_server_raft_message_batch_size_count"
	entryMetric   = "tikv_raftstore_raft_log_entries_total"
	syncMetric    = "tikv_raftstore_raft_log_sync_total"
)

// counters has the metrics without labels, by the status address of their store and by their name.
type counters map[string]map[string]float64

// counters reads the metrics of every store; it leaves out stores that do not answer.
func (s *servers) counters() counters {
	client := *s.security.HTTPClient()
	client.Timeout = 2 * time.Second
	all := counters{}
	for _, addr := range s.status {
		if found := readMetrics(&client, s.security.URL(addr)); len(found) > 0 {
			all[addr] = found
		}
	}
	return all
}

// since returns the growth of a counter since an earlier sample. A counter that went down belongs to a
// restarted store.
func (c counters) since(before counters, name string) (total float64) {
	for addr, metrics := range c {
		if b, n := before[addr][name], metrics[name]; b <= n {
			total += n - b
		} else {
			total += n
		}
	}
	return total
}

// workSince returns the work for each of a number of operations since an earlier sample.
func (c counters) workSince(before counters, operations int64) RaftWork {
	if operations == 0 {
		return RaftWork{}
	}
	each := func(name string) float64 { return c.since(before, name) / float64(operations) }
	return RaftWork{each(messageMetric), each(frameMetric), each(entryMetric), each(syncMetric)}
}

// readMetrics returns the metrics without labels from a page in Prometheus' text format.
func readMetrics(client *http.Client, server string) map[string]float64 {
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, server+"/metrics", nil)
	if err != nil {
		return nil
	}
	res, err := client.Do(req)
	if err != nil {
		return nil
	}
	defer func() { _ = res.Body.Close() }() // only reads
	found := make(map[string]float64)
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if n, err := strconv.ParseFloat(text, 64); err == nil && !strings.Contains(name, "{") {
			found[name] = n
		}
	}
	return found
}
