package machine

import (
	"sync/atomic"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// S23: while the budget is exceeded, a peer that has entries to apply accepts no new ones, and acknowledges
// those that it has. It continues when they are applied. Other peers are not delayed.
func TestNothingNewOverTheBudget(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	p := g.raft.peers.find(1)
	last := p.node.Raft.RaftLog.LastIndex()
	from := func(first, n uint64) *eraftpb.Message {
		m := &eraftpb.Message{MsgType: eraftpb.MessageType_MsgAppend, Index: first - 1}
		for i := range n {
			m.Entries = append(m.Entries, &eraftpb.Entry{Index: first + i, Data: make([]byte, 100)})
		}
		return m
	}
	admitted := func(m *eraftpb.Message) (int, bool) {
		own, ok := g.raft.memory.admitEntries(p, &raft_serverpb.RaftMessage{Message: m})
		return len(own.Entries), ok
	}
	g.raft.cfg.Raft.MaxMemory = 1000
	g.raft.memory.total.Store(1001)
	n, ok := admitted(from(last+1, 3))
	require.True(t, ok)
	require.Equal(t, 3, n, "all is applied: it need not wait for others")

	p.applied.Index = last - 1
	_, ok = admitted(from(last+1, 3))
	require.False(t, ok)
	n, ok = admitted(from(last, 3))
	require.True(t, ok)
	require.Equal(t, 1, n, "what it has it acknowledges")
	_, ok = admitted(&eraftpb.Message{MsgType: eraftpb.MessageType_MsgHeartbeat})
	require.True(t, ok)
	g.raft.memory.total.Store(1000)
	n, _ = admitted(from(last+1, 3))
	require.Equal(t, 3, n)
}

// The machine's count is the sum over its peers, through writes, idleness and the destruction of a peer.
func TestEntriesAreCounted(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	p := g.raft.peers.find(1)
	held := func() uint64 {
		require.Equal(t, p.node.EntryBytes(), g.raft.EntryBytes())
		return g.raft.EntryBytes()
	}
	g.run(g.put("a", 1, func(error) {}))
	g.tick()
	require.NotZero(t, held())
	for range 2 * testConfig(1).ElectionTicks {
		g.tick()
	}
	require.Zero(t, held(), "a region without work keeps nothing")

	g.run(g.put("b", 1, func(error) {}))
	require.NotZero(t, held())
	g.raft.cfg.Raft.MaxMemory = 1
	g.tick()
	require.Zero(t, held(), "the disk has it too")
	g.raft.cfg.Raft.MaxMemory = 0
	for _, end := range []func(){
		func() { g.raft.members.destroy(p) },
		func() { g.raft.members.handleSourceMerged(apply.SourceMerged{RegionID: 1, PeerID: 11}) },
	} {
		p.ending = false
		g.run(g.put("c", 1, func(error) {}))
		require.NotZero(t, held())
		g.raft.effects = new(Effects)
		end()
		require.Zero(t, g.raft.EntryBytes())
		require.Empty(t, g.raft.memory.holders, "nothing keeps the peer in memory")
	}
}

// Entries that are not applied at a restart count at once, and are in memory only once.
func TestRestartCountsWhatItLoads(t *testing.T) {
	at, state := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}, InitialState(nil)
	state.LastIndex = logstore.InitIndex + 1
	m, err := NewRaftMachine(testConfig(1), []Restored{{
		Region: threeRegion(), PeerID: 11, Apply: apply.State(at, at), Raft: state,
		Tail: []eraftpb.Entry{{Index: logstore.InitIndex + 1, Term: logstore.InitTerm, Data: make([]byte, 1000)}},
	}})
	require.NoError(t, err)
	require.Greater(t, m.EntryBytes(), uint64(1000))
	require.Less(t, m.EntryBytes(), uint64(2000))
}

// One machine may use the store's whole budget, and its entries count for the other machines.
func TestMachinesShareTheMemoryBudget(t *testing.T) {
	cfg := testConfig(1)
	cfg.EntryBytes, cfg.Raft.MaxMemory = new(atomic.Uint64), 1500
	at, state := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}, InitialState(nil)
	state.LastIndex = logstore.InitIndex + 1
	start := func() *RaftMachine {
		m, err := NewRaftMachine(cfg, []Restored{{
			Region: threeRegion(), PeerID: 11, Apply: apply.State(at, at), Raft: state,
			Tail: []eraftpb.Entry{{Index: logstore.InitIndex + 1, Term: logstore.InitTerm, Data: make([]byte, 1000)}},
		}})
		require.NoError(t, err)
		return m
	}
	first := start()
	require.False(t, first.memory.overBudget())
	start()
	require.True(t, first.memory.overBudget())
}

func TestEvictionLeavesRoomForOtherMachines(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.run(g.put("a", 1, func(error) {}))
	g.tick()
	held := g.raft.EntryBytes()
	require.NotZero(t, held)
	g.raft.cfg.Raft.MaxMemory = held
	g.raft.memory.evict()
	require.Less(t, g.raft.EntryBytes(), held)
}
