package machine

import (
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// thriftyStore is a store that is short of CPU. It leads minConcurrent regions, and forms groups.
type thriftyStore struct{ *rig }

// newThriftyStore returns a store whose regions have voters on the stores 1 to n.
func newThriftyStore(t *testing.T, storeID, n uint64) thriftyStore {
	var regions []*metapb.Region
	for _, id := range from(1, minConcurrent) {
		r := &metapb.Region{
			Id: id, StartKey: fmt.Append(nil, id), EndKey: fmt.Append(nil, id+1),
			RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		}
		for _, store := range from(1, n) {
			r.Peers = append(r.Peers, &metapb.Peer{Id: 10*id + store, StoreId: store})
		}
		regions = append(regions, r)
	}
	cfg := testConfig(storeID)
	cfg.ManyAwake, cfg.TickInterval = 4*minConcurrent, 100_000_000
	s := thriftyStore{newRigOf(t, cfg, regions...)}
	for range 4 * cfg.ElectionTicks {
		s.now += cfg.TickInterval
		s.tick()
	}
	s.raft.groups.shortOfCPU, s.raft.groups.waves = true, true
	return s
}

// group proposes one write in each region as a group, and returns the number of appends for each store.
func (s thriftyStore) group() map[uint64]int {
	var mail []Mail
	for _, id := range from(1, minConcurrent) {
		mail = append(mail, Propose{&Proposal{RegionID: id, Done: func(error) {}, Part: entry.Part{
			Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1},
		}}})
	}
	s.raft.groups.size = minConcurrent
	return s.appends(mail...)
}

func (s thriftyStore) appends(mail ...Mail) map[uint64]int {
	earlier, counts := len(s.sent), map[uint64]int{}
	s.run(append(mail, ClusterLevel{})...) // the rig runs no round without mail
	for _, env := range s.sent[earlier:] {
		if env.Message.GetMsgType() == eraftpb.MessageType_MsgAppend && len(env.Message.Entries) > 0 {
			counts[env.ToPeer.StoreId]++
		}
	}
	return counts
}

// acknowledge answers the messages that were sent to a store.
func (s thriftyStore) acknowledge(storeID uint64) {
	var mail []Mail
	var others []*raft_serverpb.RaftMessage
	for _, env := range s.sent {
		if env.ToPeer.StoreId == storeID {
			mail = append(mail, Step{s.response(env)})
		} else {
			others = append(others, env)
		}
	}
	s.sent = others
	s.run(mail...)
}

func all(storeIDs ...uint64) map[uint64]int {
	counts := map[uint64]int{}
	for _, id := range storeIDs {
		counts[id] = minConcurrent
	}
	return counts
}

// A put in many regions costs one append and one acknowledgement. The other follower gets the entries of
// many groups in one append.
func TestTheCostOfThriftyPuts(t *testing.T) {
	s := newThriftyStore(t, 1, 3)
	for range 5 {
		require.Equal(t, all(2), s.group())
		s.agree()
		require.Zero(t, s.raft.groups.undecided)
	}
	require.Empty(t, s.raft.thrift.uncommitted)
	s.run(Tick{ShortOfCPU: true}, Tick{ShortOfCPU: true})
	s.acknowledge(2)
	s.acknowledge(3)
	require.Len(t, s.sent, minConcurrent)
	for _, env := range s.sent {
		require.Len(t, env.Message.Entries, 5)
		require.False(t, isOfGroup(env.Message), "no sync may wait for this store's next entries")
	}
}

func TestAQuorumIsTheNextStoresInARing(t *testing.T) {
	require.Equal(t, all(3), newThriftyStore(t, 2, 3).group())
	require.Equal(t, all(1), newThriftyStore(t, 3, 3).group())
	require.Equal(t, all(5, 1), newThriftyStore(t, 4, 5).group())
	require.Equal(t, all(2, 3), newThriftyStore(t, 1, 4).group())
	require.Equal(t, all(2), newThriftyStore(t, 1, 2).group())
}

func TestWhenAllFollowersGetAnEntry(t *testing.T) {
	for name, change := range map[string]func(*RaftMachine){
		"the store has CPU time": func(m *RaftMachine) { m.groups.shortOfCPU = false },
		"it has few regions":     func(m *RaftMachine) { m.cfg.ManyAwake += 4 },
		"a joint configuration": func(m *RaftMachine) {
			for _, p := range m.awake {
				p.region.Peers[2].Role = metapb.PeerRole_DemotingVoter
			}
		},
		"the third peer is a learner": func(m *RaftMachine) {
			for _, p := range m.awake {
				p.region.Peers[2].Role = metapb.PeerRole_Learner
			}
		},
		"the next store is unreachable": func(m *RaftMachine) { m.handleUnreachable(2) },
	} {
		s := newThriftyStore(t, 1, 3)
		change(s.raft)
		require.Equal(t, all(2, 3), s.group(), name)
	}
	s := newThriftyStore(t, 1, 3)
	require.Equal(t, map[uint64]int{2: 1, 3: 1}, s.appends(s.put("1", 1, func(error) {})), "a lone write")
}

func TestAStoreThatHangsDelaysOneGroup(t *testing.T) {
	s := newThriftyStore(t, 1, 3)
	require.Equal(t, all(2), s.group())
	due := s.now + 2*delayTolerance
	require.Equal(t, due, s.rounds[len(s.rounds)-1].Wake)
	s.now = due - 1
	require.Empty(t, s.appends())
	s.now = due
	require.Equal(t, all(3), s.appends())
	require.Equal(t, minConcurrent, s.rounds[len(s.rounds)-1].Overdue)
	s.acknowledge(3)
	require.Zero(t, s.raft.groups.undecided)
	require.Equal(t, all(3), s.group())
}

func TestASlowStoreIsNoPartOfTheQuorum(t *testing.T) {
	s := newThriftyStore(t, 1, 3)
	withDelay := func(delay Instant) map[uint64]int {
		for range 30 {
			s.group()
			s.run(Tick{ShortOfCPU: true, Waves: true}, Tick{ShortOfCPU: true, Waves: true})
			s.acknowledge(3)
			s.acknowledge(3)
			s.now += delay
			s.agree()
		}
		defer s.agree()
		return s.group()
	}
	require.Equal(t, all(3), withDelay(2*delayTolerance))
	require.Equal(t, all(2), withDelay(delayTolerance/2))
}

func TestALostAppendDoesNotExcludeAStoreForGood(t *testing.T) {
	s := newThriftyStore(t, 1, 3)
	s.raft.thrift.delays[2] = &ackDelay{regionID: 99, sentAt: s.now}
	s.now += 3600 * lostAfter
	require.Equal(t, all(3), s.group())
	for range 100 {
		s.tick()
		s.raft.groups.shortOfCPU, s.raft.groups.waves = true, true
		s.group()
		s.agree()
	}
	require.Equal(t, all(2), s.group())
}
