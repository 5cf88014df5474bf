package test_raftstore

import (
	stderrors "errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

// outcomes counts the outcomes of proposals, and fails the test if a proposal is answered twice.
type outcomes struct {
	mu                                       sync.Mutex
	applied, undetermined, rejected, answers int
}

func (o *outcomes) proposal(t *testing.T, r uint64, value string) *machine.Proposal {
	var once atomic.Bool
	body := entry.AppendOp(nil, entry.Put, engine.Default, []byte("k"), []byte(value))
	return &machine.Proposal{
		RegionID: r, Part: entry.Part{Kind: entry.Write, Epoch: entry.Epoch{Version: 1}, Body: body},
		Done: func(err error) {
			if !once.CompareAndSwap(false, true) {
				t.Error("a proposal was answered twice")
			}
			o.mu.Lock()
			defer o.mu.Unlock()
			o.answers++
			switch {
			case err == nil:
				o.applied++
			case stderrors.Is(err, region.ErrUndetermined):
				o.undetermined++
			default:
				o.rejected++
			}
		},
	}
}

func (o *outcomes) total() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.answers
}

// noAppends drops the entries that a store sends. Its heartbeats pass, so it commits nothing and still leads,
// however long the test takes to propose. A partition would depose it after an election timeout.
type noAppends struct{ store uint64 }

func (f noAppends) Before(msg *raft_serverpb.RaftMessage) bool {
	return msg.FromPeer.GetStoreId() != f.store || msg.Message.GetMsgType() != eraftpb.MessageType_MsgAppend
}

// S12, S25: every proposed write is answered exactly once, also if its leader is partitioned away, replaced
// or stopped. A write that is already in the log is undetermined, not rejected, because the next leader may
// commit it.
func TestEveryProposalIsAnsweredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		r := c.GetRegion([]byte("k"))
		for round := range 3 {
			var o outcomes
			leader := c.awaitLeader(r.Id)
			n := c.node(leader.StoreId)
			n.store.Propose(o.proposal(t, r.Id, "before"))
			c.Eventually(func() bool { return o.total() == 1 }, "a healthy cluster answers")
			require.Equal(t, 1, o.applied)

			others := []uint64{leader.StoreId%3 + 1, (leader.StoreId+1)%3 + 1}
			c.AddFilter(noAppends{leader.StoreId})
			last := n.store.View(r.Id).Log.Last
			const sent = 200
			for i := range sent {
				n.store.Propose(o.proposal(t, r.Id, fmt.Sprint(i)))
			}
			c.Eventually(func() bool { return n.store.View(r.Id).Log.Last > last }, "some have reached the log")
			c.AddFilter(&PartitionFilter{[]uint64{leader.StoreId}, others})
			if round%2 == 0 {
				c.StopServer(leader.StoreId)
			}
			c.Eventually(func() bool { return o.total() == sent+1 }, "the cut-off leader answers all")
			require.Equal(t, 1, o.applied)
			require.Positive(t, o.undetermined, "what reached the log may yet be committed by the next leader")
			if round%2 == 0 {
				c.StartServer(leader.StoreId)
			}
			c.ClearFilters()
			c.MustPut([]byte("k"), []byte("after"))
			c.MustGet([]byte("k"), []byte("after"))
		}
	})
}

// S22: a store whose raft log cannot be synced stops with an error that names the cause, and acknowledges no
// write after the failed sync. The other stores continue.
func TestFailedSyncStopsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		r := c.GetRegion([]byte("k"))
		leader := c.awaitLeader(r.Id)
		n := c.node(leader.StoreId)
		broken := errors.New("input/output error")
		c.engines[leader.StoreId].Raft.FailSyncs(broken)

		var o outcomes
		n.store.Propose(o.proposal(t, r.Id, "lost"))
		select {
		case err := <-n.store.Fatal():
			require.ErrorContains(t, err, "input/output error")
			require.ErrorContains(t, err, "raft log")
		case <-time.After(20 * time.Second):
			t.Fatal("the store did not notice")
		}
		c.StopServer(leader.StoreId)
		require.Equal(t, 1, o.total())
		c.MustPut([]byte("k"), []byte("the others go on"))
		c.MustGet([]byte("k"), []byte("the others go on"))
	})
}

// S22: a store also stops if a write to its data engine fails. The writes in the failed batch are
// undetermined, and never acknowledged.
func TestFailedApplyStopsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The test's write must be the one that fails. A single store has only one election, and the first put
		// waits until the empty entry of that election is applied.
		c := newCluster(t, 1, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		c.MustPut([]byte("k"), []byte("before"))
		r := c.GetRegion([]byte("k"))
		leader := c.awaitLeader(r.Id)
		n := c.node(leader.StoreId)
		c.engines[leader.StoreId].Kv.FailWrites(errors.New("no space left on device"))
		var o outcomes
		n.store.Propose(o.proposal(t, r.Id, "unknown"))
		select {
		case err := <-n.store.Fatal():
			require.ErrorContains(t, err, "no space left on device")
		case <-time.After(20 * time.Second):
			t.Fatal("the store did not notice")
		}
		c.Eventually(func() bool { return o.total() == 1 }, "the write is answered")
		require.Equal(t, 1, o.undetermined)
		c.StopServer(leader.StoreId)
	})
}

// S23: writes that exceed the budget for waiting writes are rejected as busy, so that clients repeat them
// later. A follower that cannot be reached does not make the log grow without limit: the leader compacts the
// log up to its limit.
func TestQueuesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := config.NewTestConfig()
		cfg.Raftstore.Queues.ProposalSize = 1 << 20
		cfg.Raftstore.RaftLogGcCountLimit, cfg.Raftstore.RaftLogGcThreshold = 50, 10
		c := newCluster(t, 3, cfg)
		c.Start()
		defer c.Shutdown()
		r := c.GetRegion([]byte("k"))
		leader := c.awaitLeader(r.Id)
		n := c.node(leader.StoreId)
		others := []uint64{leader.StoreId%3 + 1, (leader.StoreId+1)%3 + 1}

		// No write can be committed, so the waiting writes fill the budget, and all further writes are rejected as
		// busy.
		c.AddFilter(noAppends{leader.StoreId})
		var o outcomes
		busy := 0
		for range 20 {
			p := o.proposal(t, r.Id, string(make([]byte, 100<<10)))
			done := p.Done
			p.Done = func(err error) {
				var b *region.ServerIsBusyError
				if stderrors.As(err, &b) {
					o.mu.Lock()
					busy++
					o.mu.Unlock()
				}
				done(err)
			}
			n.store.Propose(p)
		}
		c.AddFilter(&PartitionFilter{[]uint64{leader.StoreId}, others})
		c.Eventually(func() bool { return o.total() == 20 }, "all are answered in the end")
		require.GreaterOrEqual(t, busy, 9)
		c.ClearFilters()

		// One follower is partitioned away while the others continue to write.
		leader = c.awaitLeader(c.GetRegion([]byte("k")).Id)
		lagging := leader.StoreId%3 + 1
		c.AddFilter(&PartitionFilter{[]uint64{lagging}, []uint64{lagging%3 + 1, (lagging+1)%3 + 1}})
		for i := range 300 {
			c.MustPut(fmt.Appendf(nil, "k%d", i), make([]byte, 1024))
		}
		c.checkLogsBounded(50)
		c.ClearFilters()
		c.Eventually(func() bool { return c.engineValue(lagging, []byte("k299")) != nil }, "the lagging store catches up")
	})
}

// When the scheduler has a new leader, a store sends it a heartbeat at once, not at the next interval: until
// then the new leader considers the store disconnected.
func TestTheStoreReportsWhenAskedTo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, config.NewTestConfig())
		defer c.Shutdown()
		c.Start()
		for n := range 3 {
			c.Eventually(func() bool { return c.Scheduler.heard(1) == n+1 }, "the store is heard %d times", n+1)
			c.node(1).store.Resend()
		}
	})
}
