package test_raftstore

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/shoal-kv/shoal/kv/config"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// generic is the scenario that most of the staged suites share: each client appends to its own range of keys,
// and scans it. Meanwhile the network loses messages and is partitioned and healed, and all stores crash and
// restart. Each acknowledged write must be visible, once and in order.
type generic struct {
	clients                       int
	unreliable, crash, partitions bool
	maxRaftLog                    uint64
	confChange, split             bool
	// sample makes one round of a second instead of three rounds of two seconds.
	sample bool
}

const stores = 5

func (g generic) run(t *testing.T) {
	t.Parallel()
	rounds, length := 3, 2*time.Second
	if g.sample {
		rounds, length = 1, time.Second
	}
	cfg := config.NewTestConfig()
	if g.maxRaftLog > 0 {
		cfg.Raftstore.RaftLogGcCountLimit, cfg.Raftstore.RaftLogGcThreshold = g.maxRaftLog, g.maxRaftLog/2
	}
	if g.split {
		cfg.Coprocessor.RegionMaxSize, cfg.Coprocessor.RegionSplitSize = 300, 200
	}
	c := newCluster(t, stores, cfg)
	c.Start()
	defer c.Shutdown()
	written := make([]int, g.clients)
	for range rounds {
		g.round(c, written, length)
		g.check(c, written)
	}
	for cli, n := range written {
		for i := range n {
			c.MustDelete(clientKey(cli, i))
		}
		require.Empty(t, c.Scan(clientKey(cli, 0), clientEnd(cli)))
	}
	if g.maxRaftLog > 0 {
		c.checkLogsBounded(g.maxRaftLog)
	}
	if g.split {
		require.NotEmpty(t, c.GetRegion(nil).EndKey, "the first region has been split")
	}
}

func (g generic) round(c *Cluster, written []int, length time.Duration) {
	var stop atomic.Bool
	var clients, faults sync.WaitGroup
	if g.unreliable {
		c.AddFilter(&DropFilter{})
	}
	for cli := range written {
		clients.Add(1)
		go func() {
			defer clients.Done()
			written[cli] = c.appendOrScan(cli, written[cli], &stop)
		}()
	}
	if g.partitions {
		faults.Add(1)
		go func() {
			defer faults.Done()
			g.repartition(c, &stop)
		}()
	}
	if g.confChange {
		faults.Add(1)
		go func() {
			defer faults.Done()
			c.changePeersAtRandom(&stop)
		}()
	}
	<-time.After(length)
	if g.split && g.sample { // on a busy machine, the only round may be too short for a split
		c.Eventually(func() bool { return len(c.GetRegion(nil).EndKey) > 0 }, "the first region is split")
	}
	stop.Store(true)
	faults.Wait()
	c.ClearFilters()
	clients.Wait()
	if g.crash {
		for id := uint64(1); id <= stores; id++ {
			c.StopServer(id)
		}
		for id := uint64(1); id <= stores; id++ {
			c.StartServer(id)
		}
	}
}

// appendOrScan is one client. It repeatedly writes its next key, or scans its range and compares the result
// with its writes.
func (c *Cluster) appendOrScan(cli, n int, stop *atomic.Bool) int {
	rng := rand.New(rand.NewPCG(uint64(cli), uint64(n)))
	for !stop.Load() {
		if rng.IntN(1000) < 500 {
			c.MustPut(clientKey(cli, n), clientValue(cli, n))
			n++
			continue
		}
		c.checkAppends(cli, n)
	}
	return n
}

func (c *Cluster) checkAppends(cli, n int) {
	got := bytes.Join(c.Scan(clientKey(cli, 0), clientEnd(cli)), nil)
	var want []byte
	for i := range n {
		want = append(want, clientValue(cli, i)...)
	}
	require.Equal(c.t, string(want), string(got), "client %d", cli)
}

func (g generic) check(c *Cluster, written []int) {
	for cli, n := range written {
		c.checkAppends(cli, n)
	}
}

// repartition divides the stores into two random partitions, and does so again after each election timeout.
func (g generic) repartition(c *Cluster, stop *atomic.Bool) {
	rng := rand.New(rand.NewPCG(3, 5))
	for !stop.Load() {
		var sides [2][]uint64
		for id := uint64(1); id <= stores; id++ {
			side := rng.IntN(2)
			sides[side] = append(sides[side], id)
		}
		c.ClearFilters()
		c.AddFilter(&PartitionFilter{sides[0], sides[1]})
		if g.unreliable {
			c.AddFilter(&DropFilter{})
		}
		election := time.Duration(c.cfg.Raftstore.ElectionTimeoutTicks) * c.cfg.Raftstore.BaseTickInterval.Duration
		<-time.After(election + time.Duration(rng.Int64N(int64(election))))
	}
}

func clientKey(cli, i int) []byte   { return fmt.Appendf(nil, "%02d%08d", cli, i) }
func clientEnd(cli int) []byte      { return fmt.Appendf(nil, "%02d:", cli) }
func clientValue(cli, i int) []byte { return fmt.Appendf(nil, "x %d %d y", cli, i) }

// These samples of the stages are part of `make test`. stages_test.go has all scenarios.

func TestSampleOfPartitions2B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, partitions: true, sample: true}.run(t)
}

func TestSampleOfSnapshots2C(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, maxRaftLog: 100, sample: true}.run(t)
}

func TestSampleOfConfChanges3B(t *testing.T) {
	generic{clients: 5, crash: true, confChange: true, sample: true}.run(t)
}

func TestSampleOfSplits3B(t *testing.T) {
	generic{clients: 5, crash: true, split: true, sample: true}.run(t)
}
