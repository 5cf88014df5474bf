package test_raftstore

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/test/testkit/size"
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
}

const stores = 5

// step is the unit of all pauses of clients and faults. Requests take no virtual time, so they overlap with
// each other, with ticks and with faults only if they begin at the same instant.
const step = 20 * time.Millisecond // one tick

// pause waits for a random number of steps below n. A client that never waited would stop the virtual time.
func pause(rng *rand.Rand, n int) { time.Sleep(time.Duration(rng.IntN(n)) * step) }

func (g generic) run(t *testing.T) {
	t.Parallel()
	synctest.Test(t, g.play)
}

func (g generic) play(t *testing.T) {
	rounds, length := 3, size.Pick(time.Second, 10*time.Second)
	if g.partitions || g.confChange { // these faults follow each other slowly
		length *= 2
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
		clients.Go(func() { written[cli] = g.appendOrScan(c, cli, written[cli], &stop) })
	}
	if g.partitions {
		faults.Go(func() { g.repartition(c, &stop) })
	}
	if g.confChange {
		faults.Go(func() { c.changePeersAtRandom(&stop) })
	}
	time.Sleep(length)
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
func (g generic) appendOrScan(c *Cluster, cli, n int, stop *atomic.Bool) int {
	rng := rand.New(rand.NewPCG(uint64(cli), uint64(n)))
	for !stop.Load() {
		pause(rng, 2+g.clients/3)
		if rng.IntN(2) == 0 {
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
		time.Sleep(election)
		pause(rng, int(election/step))
	}
}

func clientKey(cli, i int) []byte   { return fmt.Appendf(nil, "%02d%08d", cli, i) }
func clientEnd(cli int) []byte      { return fmt.Appendf(nil, "%02d:", cli) }
func clientValue(cli, i int) []byte { return fmt.Appendf(nil, "x %d %d y", cli, i) }
