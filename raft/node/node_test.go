package node

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/raft"
)

// tick is the virtual time of a tick.
const tick = 10 * time.Millisecond

// group is a group of members that send their messages by calls. A member that is down is nil.
type group struct {
	t *testing.T
	// mu guards changes of members, and reads by other goroutines than the test's.
	mu      sync.Mutex
	members map[uint64]*member
}

// member is the program around a node.
type member struct {
	*Node
	storage *MemoryStorage
	mu      sync.Mutex // guards applied and reads
	// applied is the state machine: the data of all entries.
	applied []string
	reads   []raft.ReadState
}

func config(id uint64, s raft.Storage) *raft.Config {
	return &raft.Config{ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: s, PreVote: true, CheckQuorum: true}
}

// inGroup runs a test with a new group of three members, which has a leader.
func inGroup(t *testing.T, test func(t *testing.T, g *group, leader *member)) {
	synctest.Test(t, func(t *testing.T) {
		g := &group{t: t, members: map[uint64]*member{}}
		for id := range uint64(3) {
			s := NewMemoryStorage()
			g.start(id+1, StartNode(config(id+1, s), []Peer{{ID: 1}, {ID: 2}, {ID: 3}}), s)
		}
		defer func() {
			for id := range g.members {
				g.stop(id)
			}
		}()
		test(t, g, g.leader())
	})
}

func (g *group) start(id uint64, n *Node, s *MemoryStorage) {
	m := &member{Node: n, storage: s}
	g.set(id, m)
	go m.serve(g)
}

func (g *group) set(id uint64, m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[id] = m
}

func (g *group) stop(id uint64) {
	if m := g.members[id]; m != nil {
		m.Stop()
		synctest.Wait()
		g.set(id, nil)
	}
}

// await advances the time until a condition holds.
func (g *group) await(what string, holds func() bool) {
	g.t.Helper()
	for range 100 {
		synctest.Wait()
		if holds() {
			return
		}
		time.Sleep(tick)
	}
	require.Fail(g.t, "this does not happen: "+what)
}

// leader waits until one member leads, and all others that run know it.
func (g *group) leader() (leader *member) {
	g.t.Helper()
	g.await("a leader", func() bool {
		var known []uint64
		for _, m := range g.members {
			if m != nil {
				known = append(known, m.Status().Lead)
			}
		}
		leader = g.members[known[0]]
		return leader != nil && len(slices.Compact(known)) == 1
	})
	return leader
}

// serve processes the node's work, as the package comment describes.
func (m *member) serve(g *group) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			m.Tick()
		case rd := <-m.Ready():
			m.persist(g.t, &rd)
			g.send(m, rd.Messages)
			m.apply(g.t, &rd)
			m.Advance()
		case <-m.done:
			return
		}
	}
}

func (g *group) send(from *member, messages []eraftpb.Message) {
	for _, msg := range messages {
		g.mu.Lock()
		to := g.members[msg.To]
		g.mu.Unlock()
		if to == nil {
			from.ReportUnreachable(msg.To)
		} else {
			go func() { _ = to.Step(context.Background(), msg) }() // messages are ignored without harm
		}
		if msg.MsgType == eraftpb.MessageType_MsgSnapshot {
			from.ReportSnapshot(msg.To, to != nil)
		}
	}
}

func (m *member) persist(t *testing.T, rd *raft.Ready) {
	if !raft.IsEmptySnap(&rd.Snapshot) {
		require.NoError(t, m.storage.ApplySnapshot(rd.Snapshot))
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		m.storage.SetHardState(rd.HardState)
	}
	require.NoError(t, m.storage.Append(rd.Entries))
}

func (m *member) apply(t *testing.T, rd *raft.Ready) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reads = append(m.reads, rd.ReadStates...)
	if !raft.IsEmptySnap(&rd.Snapshot) {
		m.applied = []string{string(rd.Snapshot.Data)}
	}
	for _, e := range rd.CommittedEntries {
		if e.EntryType == eraftpb.EntryType_EntryConfChange {
			var cc eraftpb.ConfChange
			require.NoError(t, cc.Unmarshal(e.Data))
			m.ApplyConfChange(cc)
		} else if e.EntryType == eraftpb.EntryType_EntryConfChangeV2 {
			var cc eraftpb.ConfChangeV2
			require.NoError(t, cc.Unmarshal(e.Data))
			m.ApplyConfChangeV2(cc)
		} else if len(e.Data) > 0 {
			m.applied = append(m.applied, string(e.Data))
		}
	}
}

// state returns copies of what the member has applied, and of the answers to its reads.
func (m *member) state() (applied []string, reads []raft.ReadState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.applied), slices.Clone(m.reads)
}

func (g *group) awaitApplied(want ...string) {
	g.t.Helper()
	g.await("all members apply "+want[len(want)-1], func() bool {
		for _, m := range g.members {
			if m == nil {
				continue
			}
			if applied, _ := m.state(); !slices.Equal(applied, want) {
				return false
			}
		}
		return true
	})
}

func (g *group) follower(leader *member) *member {
	for _, m := range g.members {
		if m != nil && m != leader {
			return m
		}
	}
	return nil
}

func TestProposals(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group, leader *member) {
		require.NoError(t, leader.Propose(t.Context(), []byte("a")))
		g.awaitApplied("a")
		follower := g.follower(leader)
		require.NoError(t, follower.Propose(t.Context(), []byte("b"))) // forwarded
		g.awaitApplied("a", "b")

		require.NoError(t, follower.ReadIndex(t.Context(), []byte("read")))
		var reads []raft.ReadState
		g.await("an answer to the read", func() bool { _, reads = follower.state(); return len(reads) > 0 })
		require.Equal(t, "read", string(reads[0].RequestCtx))
		require.Equal(t, leader.Status().Committed, reads[0].Index)
	})
}

// A proposal waits while there is no leader. A restarted member applies its whole log again, because its
// state machine was in memory.
func TestRestart(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group, leader *member) {
		require.NoError(t, leader.Propose(t.Context(), []byte("a")))
		g.awaitApplied("a")
		storages := map[uint64]*MemoryStorage{}
		for id, m := range g.members {
			storages[id] = m.storage
			g.stop(id)
		}
		require.ErrorIs(t, leader.Propose(t.Context(), []byte("lost")), ErrStopped)
		require.ErrorIs(t, leader.Campaign(t.Context()), ErrStopped)
		leader.Tick()

		g.start(1, RestartNode(config(1, storages[1])), storages[1])
		ctx, cancel := context.WithTimeout(t.Context(), 100*tick)
		defer cancel()
		require.ErrorIs(t, g.members[1].Propose(ctx, []byte("lost")), context.DeadlineExceeded)

		g.start(2, RestartNode(config(2, storages[2])), storages[2])
		require.NoError(t, g.members[1].Propose(t.Context(), []byte("b")))
		g.awaitApplied("a", "b")
	})
}

func TestMembers(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group, leader *member) {
		old := leader.Status().ID
		add := eraftpb.ConfChange{ChangeType: eraftpb.ConfChangeType_AddNode, NodeId: 4}
		require.NoError(t, g.follower(leader).ProposeConfChange(t.Context(), add))
		s := NewMemoryStorage()
		g.start(4, RestartNode(config(4, s)), s)
		require.NoError(t, leader.Propose(t.Context(), []byte("a")))
		g.awaitApplied("a")
		require.Equal(t, []uint64{1, 2, 3, 4}, g.members[4].Status().Conf.Voters)

		leader.TransferLeadership(t.Context(), old, 4)
		g.await("the new member leads", func() bool { return g.leader() == g.members[4] })

		remove := eraftpb.ConfChangeV2{Changes: []*eraftpb.ConfChangeSingle{
			{ChangeType: eraftpb.ConfChangeType_AddNode, NodeId: 0},
		}}
		require.Error(t, g.members[4].ProposeConfChangeV2(t.Context(), remove), "0 is not a node")
	})
}

// Two members join in one change, and start later. The leader's log no longer has its first entries, so the
// members receive a snapshot.
func TestLateMembersReceiveASnapshot(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group, leader *member) {
		require.NoError(t, leader.Propose(t.Context(), []byte("a")))
		g.awaitApplied("a")
		require.NoError(t, leader.ProposeConfChangeV2(t.Context(), eraftpb.ConfChangeV2{Changes: []*eraftpb.ConfChangeSingle{
			{ChangeType: eraftpb.ConfChangeType_AddLearnerNode, NodeId: 4},
			{ChangeType: eraftpb.ConfChangeType_AddLearnerNode, NodeId: 5},
		}}))
		g.await("the leader knows the new members", func() bool { return len(leader.Status().Conf.Learners) == 2 })
		status := leader.Status()
		members := &eraftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4, 5}}
		_, err := leader.storage.CreateSnapshot(status.Applied, members, []byte("a"))
		require.NoError(t, err)
		require.NoError(t, leader.storage.Compact(status.Applied))
		time.Sleep(10 * tick) // the first snapshots are lost
		for id := uint64(4); id <= 5; id++ {
			s := NewMemoryStorage()
			g.start(id, RestartNode(config(id, s)), s)
		}
		require.NoError(t, leader.Propose(t.Context(), []byte("b")))
		g.awaitApplied("a", "b")
	})
}

// Followers that forget a stopped leader elect another one before an election timeout has passed.
func TestForgetLeader(t *testing.T) {
	inGroup(t, func(t *testing.T, g *group, leader *member) {
		term := leader.Status().HardState.Term
		g.stop(leader.Status().ID)
		a := g.follower(nil)
		b := g.follower(a)
		require.NoError(t, a.ForgetLeader(t.Context()))
		require.NoError(t, b.ForgetLeader(t.Context()))
		require.NoError(t, a.Campaign(t.Context()))
		synctest.Wait() // no tick
		require.Equal(t, raft.StateLeader, a.Status().RaftState)
		require.Equal(t, term+1, b.Status().HardState.Term)
	})
}

func TestWrongStarts(t *testing.T) {
	s := NewMemoryStorage()
	require.Panics(t, func() { StartNode(config(1, s), nil) })
	require.Panics(t, func() { StartNode(config(0, s), []Peer{{ID: 1}}) })
	timed := config(1, s)
	timed.VoteHold = 1000
	require.Panics(t, func() { RestartNode(timed) })
	s.SetHardState(eraftpb.HardState{Term: 1})
	require.Panics(t, func() { StartNode(config(1, s), []Peer{{ID: 1}}) })
}
