package test_raftstore

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// input is one operation on one register. A put without an answer may have happened at any time after it was
// sent, or never.
type input struct {
	put   bool
	key   int
	value string
}

var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := make(map[int][]porcupine.Operation)
		for _, op := range history {
			k := op.Input.(input).key
			byKey[k] = append(byKey[k], op)
		}
		var parts [][]porcupine.Operation
		for _, ops := range byKey {
			parts = append(parts, ops)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, in, out any) (bool, any) {
		if i := in.(input); i.put {
			return true, i.value
		}
		return out.(string) == state.(string), state
	},
}

// history collects the operations of clients and their results. The clients call the tikvpb service, make one
// attempt for each operation, and treat an operation without an answer as one that may have happened.
type history struct {
	mu  sync.Mutex
	ops []porcupine.Operation
	// events numbers calls and returns. Their virtual times are often equal, and the checker would then accept
	// any order of them.
	events atomic.Int64
	reads  atomic.Int64
	// replicas: half of the operations are reads that any replica may serve. followers counts the reads that a
	// follower served.
	replicas  bool
	followers atomic.Int64
}

func (h *history) add(client int, call int64, in input, out string, answered bool) {
	end := h.events.Add(1)
	if !answered {
		end = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, porcupine.Operation{ClientId: client, Input: in, Call: call, Output: out, Return: end})
}

// neverHappened reports whether a region error guarantees that the request was not performed.
func neverHappened(e *errorpb.Error) bool {
	return e.NotLeader != nil || e.EpochNotMatch != nil || e.RegionNotFound != nil || e.ServerIsBusy != nil ||
		e.KeyNotInRegion != nil
}

const lineKeys = 3

// client sends one operation after the other to stores that consider themselves the leader, and occasionally
// to any store.
func (h *history) client(c *Cluster, id int, front func(*storeNode) *server.Server, stop *atomic.Bool) {
	rng := rand.New(rand.NewPCG(uint64(id), 99))
	servers := make(map[*storeNode]*server.Server)
	for n := 0; !stop.Load(); n++ {
		if rng.IntN(5) == 0 {
			time.Sleep(step)
		}
		to := c.node(uint64(1 + rng.IntN(len(c.engines))))
		if to == nil {
			continue
		}
		r, _ := c.Scheduler.RegionOf(nil)
		view := to.store.View(r.Id)
		replica := h.replicas && rng.IntN(2) == 0
		if view == nil || !view.IsLeader && !replica && rng.IntN(20) > 0 {
			continue
		}
		in := input{put: !replica && rng.IntN(2) == 0, key: rng.IntN(lineKeys), value: fmt.Sprintf("%d-%d", id, n)}
		kctx := &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: view.Region.RegionEpoch, ReplicaRead: replica}
		if servers[to] == nil {
			servers[to] = front(to)
		}
		read := h.attempt(id, servers[to], kctx, in)
		if read && !view.IsLeader {
			h.followers.Add(1)
		}
	}
}

func (h *history) attempt(id int, srv *server.Server, kctx *kvrpcpb.Context, in input) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	key := fmt.Appendf(nil, "reg%d", in.key)
	call := h.events.Add(1)
	if in.put {
		resp, err := srv.RawPut(ctx, &kvrpcpb.RawPutRequest{Context: kctx, Key: key, Value: []byte(in.value)})
		switch {
		case err == nil && resp.RegionError == nil && resp.Error == "":
			h.add(id, call, in, "", true)
		case err == nil && resp.RegionError != nil && neverHappened(resp.RegionError):
		default:
			h.add(id, call, in, "", false)
		}
		return false
	}
	resp, err := srv.RawGet(ctx, &kvrpcpb.RawGetRequest{Context: kctx, Key: key})
	if err != nil || resp.RegionError != nil || resp.Error != "" {
		return false
	}
	h.reads.Add(1)
	h.add(id, call, in, string(resp.Value), true)
	return true
}

// play runs clients against a cluster with faults, and returns the checker's result for their history. The
// leader is partitioned away or frozen, messages are lost, and stores crash.
func play(t *testing.T, length time.Duration, crash, replicas bool,
	front func(*Cluster, *storeNode) *server.Server,
) porcupine.CheckResult {
	h := &history{replicas: replicas}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		var stop atomic.Bool
		var wg sync.WaitGroup
		for id := range 6 {
			wg.Go(func() { h.client(c, id, func(n *storeNode) *server.Server { return front(c, n) }, &stop) })
		}
		c.trouble(length, crash)
		stop.Store(true)
		wg.Wait()
	})
	require.Greater(t, h.reads.Load(), int64(100))
	if replicas {
		require.Greater(t, h.followers.Load(), int64(50))
	}
	result, _ := porcupine.CheckOperationsVerbose(registers, h.ops, 2*time.Minute)
	t.Logf("%d operations, %d reads: %s", len(h.ops), h.reads.Load(), result)
	return result
}

// trouble repeatedly partitions the leader away or freezes it. In between it may drop messages and crash a
// store.
func (c *Cluster) trouble(length time.Duration, crash bool) {
	rng := rand.New(rand.NewPCG(8, 8))
	election := time.Duration(c.cfg.Raftstore.ElectionTimeoutTicks) * c.cfg.Raftstore.BaseTickInterval.Duration
	for end := time.Now().Add(length); time.Now().Before(end); {
		thaw := make(chan struct{})
		r, _ := c.Scheduler.RegionOf(nil)
		if leader := c.LeaderOfRegion(r.Id); leader != nil && rng.IntN(3) > 0 {
			c.AddFilter(&FreezeFilter{leader.StoreId, thaw})
		} else if leader != nil {
			others := []uint64{leader.StoreId%3 + 1, (leader.StoreId+1)%3 + 1}
			c.AddFilter(&PartitionFilter{[]uint64{leader.StoreId}, others})
		}
		time.Sleep(election * 3)
		close(thaw)
		c.ClearFilters()
		if rng.IntN(2) == 0 {
			c.AddFilter(&DropFilter{})
		}
		if id := uint64(1 + rng.IntN(3)); crash && rng.IntN(3) == 0 {
			c.StopServer(id)
			time.Sleep(election / 2)
			c.StartServer(id)
		}
		time.Sleep(election * 3)
	}
	c.ClearFilters()
}

func TestLinearizable(t *testing.T) {
	result := play(t, size.Pick(10*time.Second, time.Minute), true, false,
		func(_ *Cluster, n *storeNode) *server.Server {
			return server.NewServer(n.storage, server.Dependencies{})
		})
	require.Equal(t, porcupine.Ok, result)
}

// R9: a follower's answer to a read (Context.replica_read) is as recent as the leader's.
func TestReplicaReadsAreLinearizable(t *testing.T) {
	result := play(t, size.Pick(10*time.Second, time.Minute), true, true,
		func(_ *Cluster, n *storeNode) *server.Server {
			return server.NewServer(n.storage, server.Dependencies{})
		})
	require.Equal(t, porcupine.Ok, result)
}
