// Package test_raftstore (internal) runs the staged raftstore suites: a cluster of real stores, with their
// real workers, in one process. Only the network between the stores, the scheduler and the disks are
// simulated. The network drops and delays messages according to a test's filters. The scheduler is a table of
// regions. The disks are in memory, and a store that stops may lose what it has not synced.
//
// The tests run their clusters in bubbles of testing/synctest. Time advances there only while all goroutines
// wait, so an election takes no real time, and a busy machine causes no election.
//
// The package uses TinyKV's names, so that TinyKV's own test files run here too (docs/internals/course.md).
package test_raftstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
	"github.com/shoal-kv/shoal/proto/region"
)

// Cluster is a number of stores, with ids from 1, and their simulated network and scheduler.
type Cluster struct {
	t         testingT
	cfg       *config.Config
	Scheduler *Scheduler
	logger    *zap.Logger
	net       *network
	created   time.Time
	// count is the number of stores.
	count int
	// engines holds each store's disk by the store's id.
	engines map[uint64]*Engines

	mu    sync.RWMutex
	nodes map[uint64]*storeNode
	rng   *rand.Rand
}

// testingT is the part of testing.TB that a cluster needs.
type testingT interface {
	require.TestingT
	Helper()
}

// Engines is a store's disk, which remains when the store stops: the files of the raft log, the data engine
// and the snapshot files.
type Engines struct {
	Raft  *vfs.MemFS
	Kv    *memdb.DB
	files *vfs.MemFS
}

// openLog opens the raft log. Its segments are small, so that short tests fill and delete some.
func (e *Engines) openLog(t testingT) *segmentlog.Log {
	log, err := segmentlog.Open(segmentlog.Options{Dir: "raft-log", FS: e.Raft, SegmentBytes: 1 << 20, InCaller: true})
	require.NoError(t, err)
	return log
}

// storeNode is one running store.
type storeNode struct {
	id      uint64
	disk    *raftstore.Disk
	store   *raftstore.Store
	storage *raftkv.Storage
}

// newCluster returns a cluster of n stores that are not started. An error in the cluster makes t fail.
func newCluster(t testingT, n int, cfg *config.Config) *Cluster {
	cfg.DivideMemory()
	c := &Cluster{
		logger: zap.NewNop(),
		t:      t, cfg: cfg, Scheduler: newScheduler(n), count: n, engines: make(map[uint64]*Engines),
		nodes: make(map[uint64]*storeNode), rng: rand.New(rand.NewPCG(1, uint64(n))), created: time.Now(),
	}
	c.net = newNetwork(c)
	for id := uint64(1); id <= uint64(n); id++ {
		c.engines[id] = &Engines{Raft: vfs.NewMemFS(), Kv: memdb.New(), files: vfs.NewMemFS()}
	}
	return c
}

// firstRegion is the id of the region that a cluster starts with.
const firstRegion = 1

// Start starts every store. The first region has a peer on each store, or as many peers as setReplicas has
// set. Each of these peers has the id of its store.
func (c *Cluster) Start() {
	first := &metapb.Region{Id: firstRegion, RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1}}
	for id := uint64(1); id <= uint64(c.Scheduler.replicasAtStart()); id++ {
		first.Peers = append(first.Peers, &metapb.Peer{Id: id, StoreId: id})
	}
	require.NoError(c.t, c.Scheduler.Bootstrap(context.Background(), nil, first))
	for id := uint64(1); id <= uint64(c.count); id++ {
		if region.FindPeerOn(first, id) != nil {
			e := c.engines[id]
			disk := &raftstore.Disk{RaftLog: e.openLog(c.t), Data: e.Kv}
			require.NoError(c.t, raftstore.WriteFirstRegion(disk, first, false))
			require.NoError(c.t, disk.RaftLog.Close())
		}
		c.StartServer(id)
	}
	c.Scheduler.onAnswer(func(storeID uint64, resp *pdpb.RegionHeartbeatResponse) {
		if n := c.node(storeID); n != nil {
			n.store.Answer(resp)
		}
	})
	c.Eventually(func() bool {
		return c.LeaderOfRegion(firstRegion) != nil
	}, "the first region has a leader")
}

// StartServer starts a store with the data on its disk.
func (c *Cluster) StartServer(id uint64) {
	d := c.engines[id]
	snaps, err := snapfile.New(d.files.Dir("snap"))
	require.NoError(c.t, err)
	n := &storeNode{id: id, disk: &raftstore.Disk{RaftLog: d.openLog(c.t), Data: d.Kv, Snapshots: snaps}}
	reg := &registry{Scheduler: c.Scheduler, next: id}
	dir := datadir.Directory{RaftLog: n.disk.RaftLog, DataEngine: d.Kv}
	ident, err := dir.Identity(context.Background(), reg, kvrpcpb.APIVersion_V1)
	require.NoError(c.t, err)
	require.Equal(c.t, id, ident.StoreId)
	cfg := raftstore.MachineConfig(c.cfg, id, c.nextSeed())
	cfg.Bundles = false // the filters of the network select messages by region and type
	n.store, err = raftstore.Open(raftstore.Options{
		Machine: cfg, RaftWorkers: 3,
		Limits: raftstore.NewLimits(&c.cfg.Raftstore.Queues),
		Tick:   c.cfg.Raftstore.BaseTickInterval.Duration, StoreHeartbeatInterval: time.Minute,
		Stats: func(*pdpb.StoreStats) {},
		Disk:  n.disk, Transport: &link{net: c.net, from: id}, Scheduler: c.Scheduler, Clock: c.clock,
		Logger: c.logger, LogRefusals: true, Metrics: raftstore.NewMetrics(prometheus.NewRegistry()),
	})
	require.NoError(c.t, err)
	n.storage = raftkv.New(n.store.Router, d.Kv, id, uint64(c.cfg.Raftstore.RaftEntryMaxSize), c.clock)
	n.store.Start()
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
}

// clock is the clock of the stores' leases. Unlike raftstore.Boottime, it follows the virtual time of a
// bubble. It does not begin at 0, which means "never".
func (c *Cluster) clock() machine.Instant { return machine.Instant(time.Hour + time.Since(c.created)) }

// nextSeed returns a new seed for each start of a store, because the seed distinguishes the starts.
func (c *Cluster) nextSeed() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.Uint64()
}

// StopServer stops a store like a crash: it may lose a part of the writes that are not synced.
func (c *Cluster) StopServer(id uint64) {
	c.mu.Lock()
	n := c.nodes[id]
	delete(c.nodes, id)
	c.mu.Unlock()
	if n == nil {
		return
	}
	n.store.Close()
	d := c.engines[id]
	keep := func(unsynced int) int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.rng.IntN(unsynced + 1)
	}
	d.Raft.Crash(keep) // the log is not closed, because closing it would sync it
	d.Kv = d.Kv.Crash(keep)
}

// Shutdown stops all stores and the network.
func (c *Cluster) Shutdown() {
	for id := range c.engines {
		c.StopServer(id)
	}
	c.net.close()
}

func (c *Cluster) node(id uint64) *storeNode {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.nodes[id]
}

// waitTimeout is how long Eventually waits for a condition.
const (
	waitTimeout  = 30 * time.Second
	pollInterval = 10 * time.Millisecond
)

// Eventually waits until cond returns true, and fails the test after waitTimeout. It calls cond on the
// caller's goroutine: one that still waits when its bubble ends would crash all tests of the package.
func (c *Cluster) Eventually(cond func() bool, what string, args ...any) {
	c.t.Helper()
	for deadline := time.Now().Add(waitTimeout); !cond(); <-time.After(pollInterval) {
		if time.Now().After(deadline) {
			require.FailNow(c.t, "not within "+waitTimeout.String(), fmt.Sprintf(what, args...))
		}
	}
}
