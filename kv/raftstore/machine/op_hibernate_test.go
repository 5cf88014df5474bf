package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
)

// S21: a store detects, once for all regions, which stores are silent and which have restarted.
func TestStoresWatchOverEachOther(t *testing.T) {
	cfg := testConfig(1)
	cfg.HibernateTicks = 10
	region := &metapb.Region{
		Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 3},
		Peers: []*metapb.Peer{{Id: 1, StoreId: 1}, {Id: 2, StoreId: 2}},
	}
	m, err := NewStoreMachine(1, StoreState{Regions: []Restored{{Region: region, PeerID: 1}}})
	require.NoError(t, err)
	m.WatchStores(cfg)
	sign := func(life uint64) []Addressed {
		msg := &raft_serverpb.RaftMessage{FromPeer: &metapb.Peer{StoreId: 2}, ToPeer: &metapb.Peer{StoreId: 1}}
		storemsg.Liveness{BootID: life}.Put(msg)
		return m.Handle([]Mail{Step{msg}}, 0).Mail
	}
	require.Equal(t, []Addressed{{All: true, Mail: storeAlive{2, 40}}}, sign(40))
	require.Empty(t, sign(40), "no news")
	require.Equal(t, []Addressed{{All: true, Mail: storeAlive{2, 41}}}, sign(41), "started again")
	var told []Addressed
	signs := make(map[raft_serverpb.ExtraMessageType]int)
	for range 2 * cfg.ElectionTicks {
		round := m.Handle([]Mail{Tick{}}, 0)
		told = append(told, round.Mail...)
		for _, msg := range round.Send {
			signs[msg.ExtraMsg.Type]++
		}
	}
	require.Equal(t, []Addressed{{All: true, Mail: storeSilent{2}}}, told, "silence is told once")
	require.Equal(t, map[raft_serverpb.ExtraMessageType]int{
		storemsg.TypeLiveness: 2 * livenessPerTimeout,
	}, signs, "this store says that it lives, however silent the other is")
	require.Equal(t, []Addressed{{All: true, Mail: storeAlive{2, 41}}}, sign(41))
}

// S21: a request to hibernate counts only if it contains the same log in the same term, and the boot ID that
// is known to be alive.
func TestLateWishesToSleepDoNotCount(t *testing.T) {
	cfg := testConfig(1)
	cfg.HibernateTicks = 10
	m, err := NewRaftMachine(cfg, nil)
	require.NoError(t, err)
	p := &peer{regionID: 7, id: 1, region: &metapb.Region{Id: 7}, log: &peerLog{last: logstore.EntryID{Index: 9, Term: 6}}}
	fresh := &peer{regionID: 7, id: 1, region: p.region, log: &peerLog{}}
	require.NoError(t, fresh.start(m.round, 0))
	p.node = fresh.node
	wish := func(terms hibernateTerms) bool {
		msg := m.hibernator.extra(p, &metapb.Peer{Id: 1, StoreId: 1}, raft_serverpb.ExtraMessageType_MsgHibernateRequest)
		msg.FromPeer, msg.ExtraCtx = &metapb.Peer{Id: 2, StoreId: 2}, terms.encode()
		_, ok := m.hibernator.sameTerms(p, msg)
		return ok
	}
	good := hibernateTerms{term: p.term(), last: 9, round: 3, bootID: 40}
	require.False(t, wish(good), "nothing is known of that store")
	m.hibernator.handleStoreAlive(storeAlive{2, 40})
	require.True(t, wish(good))
	for _, wrong := range []hibernateTerms{
		{term: good.term + 1, last: 9, round: 3, bootID: 40},
		{term: good.term, last: 8, round: 3, bootID: 40},
		{term: good.term, last: 9, round: 3, bootID: 41},
	} {
		require.False(t, wish(wrong))
	}
	m.hibernator.handleStoreSilent(storeSilent{2})
	require.False(t, wish(good), "it is silent")
}

// S21: after a pause a store does not know which peers lead, so its hibernating leaders wake.
func TestLeadersWakeWhenTheirStoreStoodStill(t *testing.T) {
	cfg := testConfig(1)
	cfg.HibernateTicks, cfg.TickInterval = 10, 100
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	r := &metapb.Region{
		Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 1, StoreId: 1}},
	}
	m, err := NewRaftMachine(cfg, []Restored{{Region: r, PeerID: 1, Apply: apply.State(at, at), Raft: InitialState(nil)}})
	require.NoError(t, err)
	now := Instant(1)
	tick := func(pause Instant) {
		now += pause
		m.Handle([]Mail{Tick{}}, now)
	}
	p := m.peers.all()[0]
	tick(cfg.TickInterval)
	m.Handle([]Mail{Persisted{RegionID: 7, PeerID: 1, Number: p.persist.given}}, now)
	require.True(t, p.isLeader())
	m.hibernator.hibernate(p)
	election := Instant(cfg.ElectionTicks) * cfg.TickInterval
	tick(election - 1)
	require.True(t, p.hibernation.asleep)
	tick(election)
	require.False(t, p.hibernation.asleep)
}
