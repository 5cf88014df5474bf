package machine

import (
	"slices"
	"testing"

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
	for _, p := range m.peers.byRegion {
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

// withWaitingWrites returns a machine that has started a batch for the regions 1 and 2 at 1000, and the
// effects of that round. Writes to the regions 3 and 4 wait.
func withWaitingWrites(t *testing.T) (*RaftMachine, Effects) {
	m := manyRegions(t, 5)
	first := m.Handle(writeTo(1, 2), 1000)
	require.Len(t, first.Write, 2)
	require.Empty(t, m.Handle(writeTo(3), 1001).Write)
	round := m.Handle(writeTo(4, 3), 1002)
	require.Empty(t, round.Write)
	require.Equal(t, Instant(1000+maxBatchWait), round.Wake)
	return m, first
}

func TestALoneWriteNeverWaits(t *testing.T) {
	m := manyRegions(t, 3)
	for _, id := range from(1, 3) {
		round := m.Handle(writeTo(id), 1000)
		require.Len(t, round.Write, 1)
		settle(m, round, 1000)
	}
}

func TestTheNextBatchTakesAllWritesWhenTheLastIsDecided(t *testing.T) {
	m, first := withWaitingWrites(t)
	require.Empty(t, m.Handle(persisted(first)[:1], 1003).Write)
	round := m.Handle(persisted(first)[1:], 1004)
	require.Len(t, round.Write, 2)
	require.Len(t, round.Write[0].Entries, 1, "the writes of a region share an entry")
	require.Zero(t, round.Wake)
}

func TestARegionWithManyWritesWaitsForNoBatch(t *testing.T) {
	m, _ := withWaitingWrites(t)
	require.Empty(t, m.Handle(writeTo(slices.Repeat([]uint64{5}, manyWrites-1)...), 1003).Write)
	require.Len(t, m.Handle(writeTo(5), 1004).Write, 1)
}

func TestARegionWithoutAQuorumDelaysOneBatch(t *testing.T) {
	const due = 1000 + maxBatchWait
	m, first := withWaitingWrites(t)
	require.Empty(t, m.Handle(append(persisted(first)[1:], writeTo(1)...), due-1).Write, "region 1 stays undecided")
	second := m.Handle(nil, due)
	require.Len(t, second.Write, 2)
	require.Len(t, m.Handle(append(persisted(second), writeTo(5)...), due+1).Write, 1)
}

func TestAQuickRegionDoesNotWaitLongForASlowOne(t *testing.T) {
	const took = 10
	m := manyRegions(t, 2)
	m.Handle(persisted(m.Handle(writeTo(1), 1000)), 1000+took)
	require.Len(t, m.Handle(writeTo(2), 2000).Write, 1)
	round := m.Handle(writeTo(1), 2001)
	require.Empty(t, round.Write)
	require.Equal(t, Instant(2000+waitFactor*took), round.Wake)
	require.Len(t, m.Handle(nil, round.Wake).Write, 1)
}

// A waiting peer may have nothing to write when its batch starts.
func TestABatchForgetsAbandonedWrites(t *testing.T) {
	m, _ := withWaitingWrites(t)
	m.effects = new(Effects)
	for _, id := range from(1, 3) {
		m.writes.abandonWrites(m.peers.find(id), m.peers.find(id).notLeader())
	}
	require.Len(t, m.Handle(nil, 1003).Write, 1)
}

func TestAStoppedMachineStartsNoBatch(t *testing.T) {
	m, _ := withWaitingWrites(t)
	m.Stop(1003)
	require.Empty(t, m.Handle(nil, 1004).Views)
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
