package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/rules"
	"github.com/shoal-kv/shoal/proto/region"
)

func change(kind eraftpb.ConfChangeType, id, store uint64) entry.PeerChange {
	return entry.PeerChange{Type: kind, Peer: &metapb.Peer{Id: id, StoreId: store}}
}

const (
	toVoter   = eraftpb.ConfChangeType_AddNode
	toLearner = eraftpb.ConfChangeType_AddLearnerNode
	toNothing = eraftpb.ConfChangeType_RemoveNode
)

// The leader reports a change when it would accept the next one. The scheduler requests that one at once, and
// repeats a rejected one only seconds later.
func TestAChangeIsReportedWhenTheNextIsWelcome(t *testing.T) {
	g := newRig(t, threeRegion())
	g.lead()
	g.agree()
	ask := func(c entry.PeerChange) (got *error) {
		got = new(error)
		g.run(Admin{&AdminRequest{
			RegionID: 1, Op: ChangePeers{[]entry.PeerChange{c}},
			Done: func(err error) { *got = err },
		}})
		return got
	}
	reported := func() bool {
		for _, a := range g.asked {
			if hb, ok := a.(RegionHeartbeat); ok && len(hb.Region.Peers) == 4 {
				return true
			}
		}
		return false
	}
	g.lazy = true
	settle := func() {
		next := g.owed[0]
		g.owed = g.owed[1:]
		g.run(next)
		g.agree()
	}
	first := ask(change(toLearner, 14, 4))
	g.agree()
	settle() // the entry is durable on this store, its commit is not
	require.NoError(t, *first)
	require.Len(t, g.raft.peers.find(1).region.Peers, 4, "in force")
	require.False(t, reported(), "while its commit is not durable another change would be refused")
	second := ask(change(toVoter, 14, 4))
	require.ErrorContains(t, *second, "one change at a time")

	settle()
	require.True(t, reported())
	g.lazy = false
	third := ask(change(toVoter, 14, 4))
	g.agree()
	require.NoError(t, *third)
	require.Equal(t, metapb.PeerRole_Voter, g.raft.peers.find(1).region.Peers[3].Role)
}

// P8: a learner that the leader has not heard from recently is not promoted if this could cost the majority.
// A voter that the majority needs is not removed.
func TestOnlyTheLivingAreCountedOn(t *testing.T) {
	m, p := leading(t, false)
	limit := m.cfg.ElectionTicks
	p.region = region.Clone(p.region) // voters 2, 3 and 4, of which 4 has failed; 5 is a learner
	p.region.Peers = append(p.region.Peers, &metapb.Peer{Id: 5, StoreId: 5, Role: metapb.PeerRole_Learner})
	p.ticks = uint64(10 * limit)
	p.members.noteHeard(3, p.ticks)
	refused := func(changes ...entry.PeerChange) error {
		next, err := rules.ChangeMembers(p.region, changes)
		require.NoError(t, err)
		return m.members.checkMajorityLives(p, next)
	}
	require.ErrorContains(t, refused(change(toVoter, 5, 5)), "only 2 of 4 voters")
	require.ErrorContains(t, refused(change(toNothing, 3, 3)), "only 1 of 2 voters")
	require.ErrorContains(t, refused(change(toVoter, 5, 5), change(toLearner, 3, 3)), "only 1 of 3 voters")
	require.NoError(t, refused(change(toNothing, 4, 4)), "the dead may go")
	require.NoError(t, refused(change(toVoter, 6, 6)), "who is about to come has credit")
	require.NoError(t, refused(change(toVoter, 5, 5), change(toLearner, 4, 4)), "two of three live")
	p.members.noteHeard(5, p.ticks-uint64(aliveFor*limit))
	require.NoError(t, refused(change(toVoter, 5, 5)))
	p.members.noteHeard(5, p.ticks-uint64(aliveFor*limit)-1)
	require.Error(t, refused(change(toVoter, 5, 5)))
}

// The messages of current peers are recorded, however many other peers there were before.
func TestManyPeersComeAndGo(t *testing.T) {
	var c memberCache
	for id := range uint64(10 * maxHeard) {
		c.noteHeard(id, id)
		c.noteHeard(1000, id)
	}
	require.True(t, c.lately(1000, 10*maxHeard, 1))
	require.True(t, c.lately(10*maxHeard-1, 10*maxHeard, 1))
	require.LessOrEqual(t, len(c.lastMessages), maxHeard)
}
