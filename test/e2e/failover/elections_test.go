//go:build e2e

package failover

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// Short timeouts make a failover fast, but can mistake a slow process for a failed one. These tests run three
// schedulers and three stores with the default settings, and make them slow in three ways.

var slowTime = flag.Duration("slow", 30*time.Minute, "how long each test of needless elections runs")

const (
	roundTrip = 50 * time.Millisecond
	syncStall = 300 * time.Millisecond
	// pacedInterval is the interval of a load that costs little CPU time.
	pacedInterval = 250 * time.Millisecond
	// checkEvery is the interval at which a test checks the terms, and that its fault is still in effect.
	checkEvery = time.Minute
)

// Transfers at the highest rate change no term, neither of the schedulers nor of a region.
func TestABusyMachineCausesNoElection(t *testing.T) {
	size.OnlyFull(t)
	c := process.StartGroup(t, process.Binary(t), 3, 3)
	bank := []string{"bench", "txn", "--client", "shoal", "--keys", "100000", "--clients", "256", "--quiet"}
	var boundaries []string
	for i := 1; i < 12; i++ {
		boundaries = append(boundaries, fmt.Sprintf("bench/%019d", i*100_000/12))
	}
	c.Split(boundaries...)
	c.Run(append(bank, "--duration", "1m")...) // meanwhile the leaders spread
	requireSameTerms := watchTerms(t, c)
	t.Log(c.Run(append(bank, "--loaded", "--duration", slowTime.String())...))
	requireSameTerms()
}

// All connections pass a proxy that pauses for half a round trip in each direction. Data that arrives during
// a pause waits for the next one too, so a round trip takes between 50 and 100 ms.
func TestLongRoundTripsCauseNoElection(t *testing.T) {
	size.OnlyFull(t)
	t.Parallel()
	c, tap := startBehindTap(t, 3, 3)
	tap.Delay(roundTrip / 2)
	load := newPacedLoad(t, c)
	requireSameTerms := watchTerms(t, c)

	var waits []*histogram
	for i, scheduler := range c.Endpoints() {
		waits = append(waits,
			newHistogram(t, c, scheduler, "etcd_network_peer_round_trip_time_seconds", roundTrip),
			newHistogram(t, c, c.Status[i], "tikv_pd_request_duration_seconds", roundTrip),
			newHistogram(t, c, c.Status[i], "tikv_scheduler_command_duration_seconds", roundTrip)) // for followers
	}
	load.runChecked(t, func() {
		requireSameTerms()
		for _, h := range waits {
			slow, all := h.sinceLast() // etcd reports a moving average, which begins at 0
			require.GreaterOrEqual(t, slow, max(1, all/2), "%s: the process must wait for the network", h)
		}
		began := time.Now()
		require.NoError(t, load.get(t.Context()))
		require.GreaterOrEqual(t, time.Since(began), roundTrip, "the client must wait for the network")
	})
}

// Each process has its own disk. So a leader stalls alone at some times, and with its followers at others.
func TestStalledSyncsCauseNoElection(t *testing.T) {
	size.OnlyFull(t)
	t.Parallel()
	setup := process.Setup{Schedulers: 3, Stores: 3, Dir: t.TempDir()}
	var stores, schedulers []*stallingDisk
	for i := 1; i <= 3; i++ {
		stores = append(stores, mountStallingDisk(t, filepath.Join(setup.Dir, fmt.Sprint("store-", i))))
		schedulers = append(schedulers, mountStallingDisk(t, filepath.Join(setup.Dir, fmt.Sprint("scheduler-", i))))
	}
	c := setup.Start(t, process.Binary(t))
	c.WaitSettled()
	load := newPacedLoad(t, c)
	requireSameTerms := watchTerms(t, c)
	for _, disk := range slices.Concat(stores, schedulers) {
		disk.beginStalls(syncStall)
	}

	var syncs []*histogram
	for i, scheduler := range c.Endpoints() {
		syncs = append(syncs,
			newHistogram(t, c, scheduler, "etcd_disk_wal_fsync_duration_seconds", syncStall),
			newHistogram(t, c, c.Status[i], "tikv_raftstore_append_log_duration_seconds", syncStall))
	}
	load.runChecked(t, func() {
		requireSameTerms()
		for _, h := range syncs {
			slow, _ := h.sinceLast()
			require.Positive(t, slow, "%s: the process must wait for its disk", h)
		}
	})
	for i, store := range c.Stores {
		t.Logf("stalled syncs: scheduler %d had %d; store %[1]d had %[3]d, of which %d came from io_uring",
			i+1, schedulers[i].stalled.Load(), stores[i].stalled.Load(), stores[i].stalledInRing.Load())
		if !strings.Contains(store.Output(), "io_uring is not available") {
			require.Positive(t, stores[i].stalledInRing.Load())
		}
	}
}

// startBehindTap starts a cluster whose processes and clients reach each other only through a tap.
func startBehindTap(t *testing.T, schedulers, stores int) (*process.Cluster, *process.Tap) {
	tap := process.NewTap(t, "no test looks for this text")
	return process.Setup{Schedulers: schedulers, Stores: stores, Tap: tap}.Start(t, process.Binary(t)), tap
}

// watchTerms returns a function that fails the test if a term of the schedulers or of a replica has changed
// since this call. It pauses the balancers, because a transfer of leadership begins a term too.
func watchTerms(t *testing.T, c *process.Cluster) (requireSame func()) {
	c.Run("ctl", "balancer", "pause", "all", (*slowTime + time.Hour).String())
	c.WaitSettled()
	regions := c.Regions()
	terms := func() map[string]uint64 {
		leaderOf(t, c)
		found := make(map[string]uint64)
		for i, s := range c.Schedulers {
			found["schedulers"] += uint64(strings.Count(s.Output(), "this scheduler leads"))
			found[fmt.Sprint("etcd of scheduler ", i+1)] = etcdTerm(t, c, c.Endpoints()[i])
		}
		for _, r := range regions {
			for i := range c.Stores {
				status, _ := c.RegionOn(i, r.ID)
				found[fmt.Sprintf("region %d on store %d", r.ID, i+1)] = status.Term
			}
		}
		return found
	}
	before := terms()
	require.NotContains(t, slices.Collect(maps.Values(before)), uint64(0), "each term must be known: %v", before)
	return func() { require.Equal(t, before, terms(), "the terms") }
}

func etcdTerm(t *testing.T, c *process.Cluster, scheduler string) uint64 {
	for _, m := range series(t, c, scheduler, "pd_server_etcd_state") {
		if m.GetLabel()[0].GetValue() == "term" {
			return uint64(m.GetGauge().GetValue())
		}
	}
	return 0
}

// newPacedLoad returns a slower light load, once each store leads some regions.
func newPacedLoad(t *testing.T, c *process.Cluster) *lightLoad {
	l := newLightLoad(t, c, 12)
	l.interval = pacedInterval
	l.awaitRecovery(t, c)
	return l
}

// runChecked runs the load for slowTime, and calls check regularly. No call may fail, and each transaction
// must count exactly once.
func (l *lightLoad) runChecked(t *testing.T, check func()) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for passed := checkEvery; passed < *slowTime+checkEvery; passed += checkEvery {
		l.beginCalls(&calls, checkEvery)
		calls.Wait()
		t.Logf("after %v: %d transactions; the longest call took %v", passed, l.committed, l.longest.Round(time.Millisecond))
		check()
		require.Empty(t, l.failures)
	}
	l.checkSum(t)
}

// series returns the series of one metric of a process.
func series(t *testing.T, c *process.Cluster, address, name string) []*dto.Metric {
	page, status := c.Request(http.MethodGet, "http://"+address+"/metrics", "")
	require.Equal(t, http.StatusOK, status)
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	require.NoError(t, err)
	return families[name].GetMetric()
}

// histogram follows a duration that a process measures itself. That shows whether a fault reaches it.
type histogram struct {
	t             *testing.T
	c             *process.Cluster
	address, name string
	// An observation is slow if it lies in the bucket of this duration, or in a higher one.
	slowFrom time.Duration
	// slow and all are the counts at the last call of sinceLast.
	slow, all uint64
}

func newHistogram(t *testing.T, c *process.Cluster, address, name string, slowFrom time.Duration) *histogram {
	h := &histogram{t: t, c: c, address: address, name: name, slowFrom: slowFrom}
	h.sinceLast()
	return h
}

func (h *histogram) String() string { return h.name + " at " + h.address }

// sinceLast returns the number of slow observations, and of all observations, since its last call.
func (h *histogram) sinceLast() (slow, all uint64) {
	for _, m := range series(h.t, h.c, h.address, h.name) {
		var quick uint64
		for _, bucket := range m.GetHistogram().GetBucket() {
			if bucket.GetUpperBound() < h.slowFrom.Seconds() {
				quick = bucket.GetCumulativeCount()
			}
		}
		all += m.GetHistogram().GetSampleCount()
		slow += m.GetHistogram().GetSampleCount() - quick
	}
	slow, all, h.slow, h.all = slow-h.slow, all-h.all, slow, all
	return slow, all
}
