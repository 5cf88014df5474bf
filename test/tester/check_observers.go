package tester

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/shoal-kv/shoal/proto/usage"
)

// counters are sums over all servers and labels, by the name of a metric. The totals that `shoal ctl top`
// shows have the names reads and writes.
type counters map[string]float64

func (r *run) metrics() (counters, error) {
	stores, err := r.admin.API().AllStores(r.ctx)
	if err != nil {
		return nil, err
	}
	sums, servers := counters{}, []string{r.access.HTTP}
	for _, s := range stores {
		url := r.admin.Security().URL(s.Store.StatusAddress)
		servers = append(servers, url)
		var report usage.Report
		if err := r.fetchJSON(url+usage.Path, &report); err != nil {
			return nil, err
		}
		for _, c := range report.Clients {
			sums["reads"] += float64(c.Reads)
			sums["writes"] += float64(c.Writes)
		}
	}
	for _, url := range servers {
		page, err := r.fetch(url + "/metrics")
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(page)) {
			value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
			if end := strings.IndexAny(line, "{ "); err == nil && end > 0 {
				sums[line[:end]] += value
			}
		}
	}
	return sums, nil
}

func (r *run) observe() (c counters) {
	r.await("observers", "the metrics cannot be read", func() (err error) {
		c, err = r.metrics()
		return err
	})
	return c
}

// bounds are the least and the most that a counter may have grown.
type bounds struct{ least, most float64 }

// expectedCounts derives bounds from the records. They are wide, because a call may need several requests,
// and a conflict may be a lock instead of a version. They notice a counter that misses a kind of request.
func expectedCounts(records []*Record) map[string]bounds {
	var reads, writes, conflicts, requests, work float64
	for _, r := range records {
		work += float64(1 + len(r.Reads) + len(r.Scanned) + len(r.Writes) + len(r.Batches))
		if len(r.Reads) > 0 && !r.Past {
			reads++
		}
		if r.Kind == succeeded && len(r.Writes) > 0 {
			writes++
		}
		if r.Kind == repeated {
			conflicts++
		}
		if r.Kind == succeeded && r.Client == httpClient && len(r.Reads)+len(r.Writes) > 0 {
			requests++
		}
	}
	most := 10_000 + 100*work
	return map[string]bounds{
		"reads": {reads/2 - 20, most}, "writes": {writes/2 - 20, most},
		"tikv_storage_mvcc_conflict_counter": {conflicts/20 - 10, most}, "shoal_http_requests_total": {requests, most},
	}
}

// checkObservers compares the servers' counters with the history. It checks only calm runs without the
// previous release, because a restarted server has lost its counts, and an earlier release counts
// differently.
func (r *run) checkObservers(before counters) bool {
	if !r.plan.isCalm() || r.plan.Cluster.Previous {
		return true
	}
	expected := expectedCounts(r.history())
	return r.await("observers", "a counter disagrees with the history", func() error {
		m, err := r.metrics()
		for name, b := range expected {
			if grown := m[name] - before[name]; err == nil && (grown < b.least || grown > b.most) {
				err = fmt.Errorf("%s has grown by %.0f, and not by %.0f to %.0f", name, grown, b.least, b.most)
			}
		}
		return err
	})
}
