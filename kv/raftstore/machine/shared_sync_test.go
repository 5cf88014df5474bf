package machine

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// sharing is a store that is short of CPU and forms groups. It leads the regions from 1 on, and has a
// follower in one region of each of its neighbours. The ID of such a region is that of the leader's store.
type sharing struct {
	*RaftMachine
	t *testing.T
}

const firstNeighbour = 201

// newSharing returns a store that has received the entries of all origins at 1000, and has synced them.
func newSharing(t *testing.T, neighbours uint64) sharing {
	s := sharing{manyRegions(t, minConcurrent), t}
	at := logstore.EntryID{Index: logstore.InitIndex, Term: logstore.InitTerm}
	mail := writeTo(from(1, minConcurrent)...)
	for id := uint64(firstNeighbour); id < firstNeighbour+neighbours; id++ {
		r := &metapb.Region{
			Id: id, RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
			Peers: []*metapb.Peer{{Id: 1, StoreId: 1}, {Id: id, StoreId: id}},
		}
		p, err := s.restore(Restored{Region: r, PeerID: 1, Apply: apply.State(at, at), Raft: InitialState(nil)})
		require.NoError(t, err)
		s.add(p)
		mail = append(mail, s.entryFrom(id, 0))
	}
	settle(s.RaftMachine, s.Handle(mail, 1000), 1000)
	s.groups.shortOfCPU, s.groups.usualSize, s.groups.began = true, minConcurrent, 1000
	return s
}

// entryFrom returns a neighbour's next entry.
func (s sharing) entryFrom(storeID uint64, size int) Mail {
	msg, last := message(storeID, storeID, 1, eraftpb.MessageType_MsgAppend, 1), s.peers[storeID].log.last
	msg.Message.Index, msg.Message.LogTerm = last.Index, last.Term
	msg.Message.Entries = []*eraftpb.Entry{{Index: last.Index + 1, Term: 6, Data: make([]byte, size)}}
	return Step{msg}
}

// written returns the regions whose writes a round passes to the log writer.
func (s sharing) written(now Instant, mail ...Mail) (ids []uint64) {
	for _, w := range s.Handle(mail, now).Write {
		ids = append(ids, w.RegionID)
	}
	return ids
}

// The groups of three stores cost each of them one sync.
func TestTheCostOfConcurrentPuts(t *testing.T) {
	s := newSharing(t, 2)
	own := from(1, minConcurrent)
	require.Empty(t, s.written(2000, s.entryFrom(201, 0)))
	require.Empty(t, s.written(2001, writeTo(own...)...))
	require.Equal(t, append(append([]uint64{201}, own...), 202), s.written(2002, s.entryFrom(202, 0)))
	require.Empty(t, s.written(3000, s.entryFrom(202, 0)), "the next sync waits again")
}

func TestASyncWaitsForFewOfManyNeighbours(t *testing.T) {
	s := newSharing(t, 11)
	require.Empty(t, s.written(2000, s.entryFrom(201, 0), s.entryFrom(202, 0)))
	require.Equal(t, []uint64{201, 202, 207}, s.written(2001, s.entryFrom(207, 0)))
}

func TestTheSyncOfAWaveWaitsForAllNeighbours(t *testing.T) {
	s := newSharing(t, 3)
	s.groups.waves, s.groups.slowdown = true, 4
	require.Empty(t, s.written(2000, s.entryFrom(201, 0), s.entryFrom(202, 0), s.entryFrom(203, 0)))
	require.Equal(t, []uint64{201, 202, 203, 1}, s.written(2001, writeTo(1)...))
}

// newThriftySharing is newSharing for a store that counts its regions as many.
func newThriftySharing(t *testing.T, neighbours uint64) sharing {
	s := newSharing(t, neighbours)
	s.cfg.ManyAwake = minConcurrent
	require.True(t, s.isThrifty())
	return s
}

// The second neighbour has sent only a late entry, and each commit of the first one needs this store.
func TestAThriftyStoreHoldsNoOtherStoresGroup(t *testing.T) {
	s := newThriftySharing(t, 2)
	own := from(1, minConcurrent)
	require.Equal(t, []uint64{201}, s.written(2000, s.entryFrom(201, 0)))
	require.Empty(t, s.written(2001, writeTo(own...)...), "its own group still waits")
	require.Equal(t, append(own, 201), s.written(2002, s.entryFrom(201, 0)))
}

func TestWhatEndsTheWaitOfASync(t *testing.T) {
	held := func() sharing {
		s := newSharing(t, 2)
		round := s.Handle([]Mail{s.entryFrom(201, 0)}, 2000)
		require.Empty(t, round.Write)
		require.Equal(t, Instant(2000+maxSyncWait), round.Wake)
		return s
	}
	s := held()
	require.Empty(t, s.written(2000+maxSyncWait-1))
	require.Equal(t, []uint64{201}, s.written(2000+maxSyncWait), "the time limit")

	s = held()
	require.Equal(t, []uint64{201, 202}, s.written(2001, s.entryFrom(202, maxHeldBytes)), "large entries")

	s = held()
	newTerm := message(202, 202, 1, eraftpb.MessageType_MsgHeartbeat, 1)
	newTerm.Message.Term++
	require.Equal(t, []uint64{201, 202}, s.written(2001, Step{newTerm}), "a write that is no append")

	require.Len(t, held().Stop(2001).Write, 1, "the store stops")
}

func TestWhenNoSyncWaits(t *testing.T) {
	for name, change := range map[string]func(sharing){
		"the store has CPU time":        func(s sharing) { s.Handle([]Mail{Tick{}}, 1500) },
		"its groups are small":          func(s sharing) { s.groups.usualSize = 1 },
		"it has stopped forming groups": func(s sharing) { s.groups.began -= maxGroupWait },
		"the other origins are silent": func(s sharing) {
			for i := range s.sync.origins {
				s.sync.origins[i].seenAt -= maxGroupWait
			}
		},
	} {
		s := newSharing(t, 2)
		change(s)
		require.Equal(t, []uint64{201}, s.written(2000, s.entryFrom(201, 0)), name)
	}
}

func TestAStoreThatIsShortOfCPUJoinsEachGroup(t *testing.T) {
	s := newSharing(t, 1)
	s.groups.ended, s.groups.duration, s.groups.expected = 2000, 400, 100
	require.Empty(t, s.written(2001, writeTo(1)...))
	require.Empty(t, s.written(2050, s.entryFrom(201, 0)), "that entry belongs to the last round")
	require.Equal(t, []uint64{201, 201, 1}, s.written(2101, s.entryFrom(201, 0)))
}

func TestAStoreWithAPartOfACoreWaitsLonger(t *testing.T) {
	const late = 2 * maxGroupWait // a store with a whole core would have forgotten its group and the origins
	for slowdown, factor := range map[int]Instant{4: 4, 100: maxSlowdown} {
		s := newSharing(t, 2)
		s.Handle([]Mail{Tick{ShortOfCPU: true, Slowdown: slowdown}}, 1500)
		require.Empty(t, s.written(late, s.entryFrom(201, 0)))
		require.Empty(t, s.written(late+factor*maxSyncWait-1))
		require.Equal(t, []uint64{201}, s.written(late+factor*maxSyncWait))
	}
}

func TestAStoreThatLeadsOneBusyRegionSharesItsSyncs(t *testing.T) {
	for neighbours, want := range map[uint64][]uint64{0: {1}, 1: nil} {
		s := newSharing(t, neighbours)
		s.groups = crossRegionBatch{minWrites: minConcurrent, shortOfCPU: true, usualSize: minConcurrent/2 - 0.1}
		s.groups.began = -maxGroupWait
		writes := writeTo(slices.Repeat([]uint64{1}, minConcurrent)...)
		settle(s.RaftMachine, s.Handle(writes, 2000), 2000)
		require.Equal(t, neighbours > 0, s.groups.joinsOthers(2000), "a store alone gains nothing from groups")
		require.Equal(t, want, s.written(3000, writes...))
	}
}

// A wave has few proposals, because its commands share them.
func TestAStoreWithAPartOfACoreSharesTheSyncsOfWaves(t *testing.T) {
	for tick, shares := range map[Tick]bool{
		{ShortOfCPU: true, Slowdown: 4, Waves: true}: true,
		{ShortOfCPU: true, Slowdown: 4}:              false,
		{ShortOfCPU: true, Waves: true}:              false,
		{Slowdown: 4, Waves: true}:                   false,
	} {
		s := newSharing(t, 1)
		s.groups = crossRegionBatch{minWrites: minConcurrent, began: -maxSlowdown * maxGroupWait}
		s.Handle([]Mail{tick}, 1500)
		if !shares {
			require.Equal(t, []uint64{1}, s.written(2000, writeTo(1)...), "%+v", tick)
			continue
		}
		require.Empty(t, s.written(2000, writeTo(1)...))
		require.Equal(t, []uint64{1, 201}, s.written(2001, s.entryFrom(201, 0)))
	}
}

func TestASyncWaitsForAPartOfTheTimeBetweenWaves(t *testing.T) {
	const ms = Instant(1_000_000)
	for interval, want := range map[Instant]Instant{
		4 * ms: maxSyncWait, 21 * ms: 7 * ms, 100 * ms: maxSlowdown * maxSyncWait,
	} {
		s, now := newSharing(t, 1), Instant(2000)
		s.Handle([]Mail{Tick{ShortOfCPU: true, Slowdown: maxSlowdown, Waves: true}}, 1500)
		for range 60 {
			now += interval
			settle(s.RaftMachine, s.Handle(append(writeTo(1), s.entryFrom(201, 0)), now), now)
		}
		require.Empty(t, s.written(now, s.entryFrom(201, 0)))
		require.Empty(t, s.written(now+want-ms/10), "waves every %d ms", interval/ms)
		require.Equal(t, []uint64{201}, s.written(now+want), "waves every %d ms", interval/ms)
	}
}

func TestAStoreWithAPartOfACoreStartsFewerGroups(t *testing.T) {
	slow := func(waves bool) sharing {
		s := newSharing(t, 0)
		s.Handle([]Mail{Tick{ShortOfCPU: true, Slowdown: 4, Waves: waves}}, 1500)
		s.groups.expected = 0
		return s
	}
	s := slow(false)
	const due = 1000 + 4*slowGroupInterval
	require.Equal(t, Instant(due), s.Handle(writeTo(1, 2), 2000).Wake)
	require.Empty(t, s.written(due-1))
	require.Equal(t, []uint64{1, 2}, s.written(due))

	require.Equal(t, []uint64{1, 2, 3}, slow(false).written(2000, writeTo(1, 2, 3)...), "more regions do not wait")
	require.Equal(t, []uint64{1, 2}, slow(true).written(2000, writeTo(1, 2)...), "a wave does not wait")
}
