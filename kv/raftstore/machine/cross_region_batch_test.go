package machine

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// manyRegions returns a machine that leads n regions with one peer each.
func manyRegions(t testing.TB, n int) *RaftMachine {
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	var found []Restored
	for id := uint64(1); id <= uint64(n); id++ {
		r := &metapb.Region{
			Id: id, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
			Peers: []*metapb.Peer{{Id: 100 + id, StoreId: 1}},
		}
		found = append(found, Restored{Region: r, PeerID: 100 + id, Apply: apply.State(at, at), Raft: InitialState(nil)})
	}
	m, err := NewRaftMachine(testConfig(1), found)
	require.NoError(t, err)
	for now := Instant(1); now < 100; now++ {
		settle(m, m.Handle([]Mail{Tick{}}, now), now)
	}
	for _, p := range m.peers {
		require.True(t, p.isLeader() && p.applied.Term == p.term())
	}
	return m
}

func writeTo(ids ...uint64) (mail []Mail) {
	for _, id := range ids {
		pr := proposal(0, func(error) {})
		pr.RegionID = id
		mail = append(mail, Propose{pr})
	}
	return mail
}

func from(lo, hi uint64) (ids []uint64) {
	for ; lo <= hi; lo++ {
		ids = append(ids, lo)
	}
	return ids
}

func persisted(round Effects) (mail []Mail) {
	for _, w := range round.Write {
		mail = append(mail, Persisted{w.RegionID, w.PeerID, w.Number})
	}
	return mail
}

// crowded returns a machine that started a group of minConcurrent writes at 1001, to the regions after the
// first minConcurrent, and the effects of that round. A write to the last region waits for the next group.
// The previous group took 10.
func crowded(t *testing.T) (*RaftMachine, Effects) {
	m := manyRegions(t, 2*minConcurrent+1)
	first := m.Handle(writeTo(from(1, minConcurrent)...), 1000)
	require.Len(t, first.Write, minConcurrent, "few writes set out at once")
	m.groups.duration = 10
	group := m.Handle(writeTo(from(minConcurrent+1, 2*minConcurrent)...), 1001)
	require.Len(t, group.Write, minConcurrent, "no group is on its way")
	settle(m, first, 1002)
	require.Equal(t, minConcurrent, m.groups.undecided)
	require.Equal(t, minConcurrent, m.groups.undecidedEntries)
	next := m.Handle(writeTo(2*minConcurrent+1), 1002)
	require.Empty(t, next.Write, "the next group gathers while one is on its way")
	require.Equal(t, Instant(1021), next.Wake, "or takes twice as long as the one before")
	return m, group
}

func TestWritesOfManyRegionsSetOutTogether(t *testing.T) {
	m, group := crowded(t)
	round := m.Handle(persisted(group), 1013)
	require.Empty(t, round.Write, "those who were answered are expected")
	require.Equal(t, Instant(1037), round.Wake, "for twice as long as the last group took")
	require.Empty(t, m.Handle(writeTo(from(1, minConcurrent-1)...), 1014).Write)
	round = m.Handle(writeTo(minConcurrent), 1015)
	require.Len(t, round.Write, minConcurrent+1, "as many as were expected")
	require.Zero(t, round.Wake)
	require.Empty(t, m.groups.waitingPeers)
}

func TestExpectedWritesAreNotWaitedForForEver(t *testing.T) {
	m, group := crowded(t)
	require.Empty(t, m.Handle(persisted(group), 1013).Write)
	require.Empty(t, m.Handle(nil, 1036).Write)
	round := m.Handle(nil, 1037)
	require.Len(t, round.Write, 1, "nobody else came")
	settle(m, round, 1038)
	require.Len(t, m.Handle(writeTo(1), 1039).Write, 1, "there are few now: nobody waits")
	require.Len(t, m.Handle(writeTo(2), 1040).Write, 1)
}

func TestOneFastGroupDoesNotShortenTheWaitsOfAStoreThatIsShortOfCPU(t *testing.T) {
	m, group := crowded(t)
	m.groups.shortOfCPU, m.groups.usualDuration = true, 92
	round := m.Handle(persisted(group), 1013)
	require.Equal(t, Instant(82), m.groups.usualDuration, "the last group took 12")
	require.Equal(t, Instant(1013+2*82), round.Wake)
}

func TestAStoreWithManyRegionsNeedsNoRoundUntilItsGroupIsComplete(t *testing.T) {
	m, group := crowded(t)
	m.groups.shortOfCPU, m.groups.usualSize = true, minConcurrent
	require.Zero(t, m.Handle(nil, 1003).AwaitedWrites, "the store has few regions")

	m.cfg.ManyAwake = minConcurrent
	require.Equal(t, manyWrites, m.Handle(nil, 1004).AwaitedWrites, "the end of the last group will cause a round")
	require.Equal(t, minConcurrent, m.Handle(persisted(group), 1013).AwaitedWrites)
	require.Equal(t, minConcurrent-2, m.Handle(writeTo(1, 2), 1014).AwaitedWrites)

	group = m.Handle(writeTo(from(3, minConcurrent)...), 1015)
	require.Len(t, group.Write, minConcurrent+1)
	round := m.Handle(persisted(group), 1025)
	require.Equal(t, minConcurrent+1, round.AwaitedWrites)
	require.Equal(t, Instant(1045), round.Wake, "the machine knows of no waiting write, but there may be some")
	require.Zero(t, m.Handle(nil, 1045).AwaitedWrites, "the next write must not wait for a tick")
}

func TestNoWritesAreExpectedWhileWavesArrive(t *testing.T) {
	m, group := crowded(t)
	require.Empty(t, m.Handle([]Mail{Tick{Waves: true}}, 1010).Write, "the last group is not decided")
	require.Len(t, m.Handle(persisted(group), 1013).Write, 1)
}

// Entries from another store are written at once. A group starts with them if it is nearly due.
func TestAGroupSetsOutWithAnotherStores(t *testing.T) {
	m, group := crowded(t)
	const other = 100
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	r := &metapb.Region{
		Id: other, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
		Peers: []*metapb.Peer{{Id: 200, StoreId: 1}, {Id: 201, StoreId: 201}},
	}
	p, err := m.restore(Restored{Region: r, PeerID: 200, Apply: apply.State(at, at), Raft: InitialState(nil)})
	require.NoError(t, err)
	m.add(p)
	append1 := message(other, 201, 200, eraftpb.MessageType_MsgAppend, 1)
	append1.Message.Index, append1.Message.LogTerm = logstore.InitIndex, logstore.InitTerm
	append1.Message.Entries = []*eraftpb.Entry{{Index: logstore.InitIndex + 1, Term: 6}}
	entriesCome := func(now Instant) (written int) { return len(m.Handle([]Mail{Step{append1}}, now).Write) }

	require.Equal(t, 1, entriesCome(1010), "a group is on its way: no other sets out")
	require.Empty(t, m.Handle(persisted(group), 1013).Write)
	require.Equal(t, minConcurrent+1, m.groups.expected)
	require.Empty(t, m.Handle(writeTo(1), 1014).Write)
	require.Equal(t, 1, entriesCome(1015), "too few wait")
	require.Empty(t, m.Handle(writeTo(2), 1016).Write, "what came before does not count")
	require.Equal(t, 3+1, entriesCome(1017))
	require.Empty(t, m.groups.waitingPeers)
}

func TestRegionWithoutQuorumDoesNotHoldUpTheOthers(t *testing.T) {
	m, group := crowded(t)
	require.Empty(t, m.Handle(persisted(group)[1:], 1013).Write, "one of the group is never decided")
	require.Empty(t, m.Handle(nil, 1020).Write)
	require.Len(t, m.Handle(nil, 1021).Write, 1)
	require.Equal(t, Instant(20), m.groups.duration, "it takes that long at least")
}

// Abandoned writes no longer count as in progress, and a held peer may have nothing to write when its group
// starts.
func TestGroupsForgetWhatIsAbandoned(t *testing.T) {
	m, _ := crowded(t)
	var round Effects
	m.effects = &round
	for id := uint64(1); id <= 2*minConcurrent+1; id++ {
		m.abandonWrites(m.peers[id], m.peers[id].notLeader())
	}
	m.effects = nil
	require.Len(t, round.Reply, minConcurrent+1)
	require.Zero(t, m.groups.undecided)
	require.Zero(t, m.groups.undecidedEntries)
	require.Empty(t, m.Handle(nil, 1100).Write)
	require.Empty(t, m.groups.waitingPeers)
}

// A round that uses the arrays of an earlier one begins empty, and keeps nothing of that round in memory.
func TestRecycledRoundsAreEmpty(t *testing.T) {
	m := manyRegions(t, 3)
	round := m.Handle(writeTo(1, 2, 3), 1000)
	require.Len(t, round.Write, 3)
	written := round.Write
	mail := persisted(round)
	m.Recycle(&round)
	require.Equal(t, make([]LogWrite, 3), written)
	round = m.Handle(mail, 1001)
	require.Empty(t, round.Write)
	require.Len(t, round.Apply, 3)
}
