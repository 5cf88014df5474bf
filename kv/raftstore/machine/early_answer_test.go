package machine

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

const testPause = 100 * testDelay

// earlyLeader is the leader of region 1 on a thrifty store.
type earlyLeader struct{ *rig }

func newEarlyLeader(t *testing.T) earlyLeader {
	g := newRig(t, threeRegion())
	g.lead()
	g.raft.cfg.ApplyDelay, g.raft.cfg.EarlyPause, g.raft.cfg.ManyAwake = testDelay, testPause, 1
	g.raft.groups.shortOfCPU = true
	return earlyLeader{g}
}

// rawPut returns a raw write of one key to a region.
func (g *rig) rawPut(regionID uint64, key string, done func(error)) Mail {
	write := g.put(key, 1, done).(Propose)
	write.RegionID, write.Raw = regionID, true
	return write
}

// isAnsweredEarly commits a raw write, and reports whether it was answered before it was applied.
func (l earlyLeader) isAnsweredEarly(key string) (early bool) {
	l.t.Helper()
	l.run(l.rawPut(1, key, func(err error) {
		require.NoError(l.t, err)
		early = !l.has(key)
		require.True(l.t, !early || l.views[1].LacksAnswered, "readers must know before the writer does")
	}))
	l.agree()
	return early
}

func (l earlyLeader) mayReadByLease() bool { return l.views[1].StillHolds(l.views[1], l.now) }

func TestAThriftyLeaderAnswersRawWritesAtTheirCommit(t *testing.T) {
	l := newEarlyLeader(t)
	require.True(t, l.mayReadByLease())
	answered := false
	l.run(l.rawPut(1, "a", func(error) { answered = true }))
	require.False(t, answered, "only the leader has the write")
	l.agree()
	require.True(t, answered)
	require.True(t, l.isAnsweredEarly("b"))
	require.False(t, l.mayReadByLease())

	before := l.views[1]
	for !l.has("a") {
		l.now = l.rounds[len(l.rounds)-1].Wake
		require.NotZero(t, l.now)
		l.run(ClusterLevel{})
	}
	require.True(t, l.has("b"))
	require.False(t, l.views[1].LacksAnswered)
	require.False(t, l.views[1].StillHolds(before, 0), "the reader's snapshot may precede the batch")
	require.True(t, l.views[1].StillHolds(l.views[1], 0))
}

func TestAReadSeesEarlyAnswersAndPausesThem(t *testing.T) {
	l := newEarlyLeader(t)
	l.run(Read{&ReadRequest{RegionID: 1, Version: 1, Grant: func(ReadGrant, error) {}}})
	l.agree()
	require.True(t, l.isAnsweredEarly("a"), "that read has not waited for an early answer")
	granted := false
	l.run(Read{&ReadRequest{RegionID: 1, Version: 1, Grant: func(_ ReadGrant, err error) {
		require.NoError(t, err)
		require.True(t, l.has("a"))
		granted = true
	}}})
	l.agree()
	require.True(t, granted)
	require.True(t, l.mayReadByLease())
	l.now += testPause - 1
	require.False(t, l.isAnsweredEarly("b"))
	l.now++
	require.True(t, l.isAnsweredEarly("c"))
}

func TestWhoGetsNoEarlyAnswer(t *testing.T) {
	for name, change := range map[string]func(l earlyLeader){
		"a store with idle cores":  func(l earlyLeader) { l.raft.groups.shortOfCPU = false },
		"a store with few regions": func(l earlyLeader) { l.raft.cfg.ManyAwake = 8 },
		"a store without memory":   func(l earlyLeader) { l.raft.cfg.Raft.MaxMemory = 1 },
		"an observed region":       func(l earlyLeader) { l.run(Observe{1, apply.Observe{Observer: 5}}) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newEarlyLeader(t)
			change(l)
			require.False(t, l.isAnsweredEarly("a"))
			require.True(t, l.has("a"))
		})
	}
}

// A transaction's write may share an entry with raw ones. It is answered when all earlier writes are applied.
func TestOtherWritesAreAppliedBeforeTheirAnswer(t *testing.T) {
	l := newEarlyLeader(t)
	require.True(t, l.isAnsweredEarly("a"))
	answers := 0
	done := func(err error) {
		require.NoError(t, err)
		require.True(t, l.has("a") && l.has("b") && l.has("c"))
		answers++
	}
	l.run(l.rawPut(1, "b", done), l.put("c", 1, done))
	l.agree()
	require.Equal(t, 2, answers)
}

// Otherwise the entries for a hanging engine would fill the memory.
func TestASlowEngineEndsEarlyAnswers(t *testing.T) {
	l := newEarlyLeader(t)
	l.slow = true
	require.True(t, l.isAnsweredEarly("a"))
	for len(l.queue) == 0 {
		l.now += testDelay
		l.run(ClusterLevel{})
	}
	answered := false
	l.run(l.rawPut(1, "b", func(error) { answered = true }))
	l.agree()
	require.False(t, answered)
	l.slow = false
	l.run()
	require.True(t, answered)
}

// A delayed entry is no sign of slow disks, however long a write may wait.
func TestEarlyAnswersDoNotCongestARegion(t *testing.T) {
	l := newEarlyLeader(t)
	l.raft.cfg.WriteWait = 1
	require.True(t, l.isAnsweredEarly("a"))
	l.now += 2
	require.True(t, l.isAnsweredEarly("b"))
}

// Many puts of a region share one applied index, and no batch has the entries of all regions.
func TestRegionsTakeTurnsAtTheApplyMachine(t *testing.T) {
	takeTurns(t, false, lazyTurns)
	takeTurns(t, true, rareTimeouts*lazyTurns)
}

func takeTurns(t *testing.T, rareTicks bool, putsInACycle int) {
	s := newThriftyStore(t, 1, 3)
	s.raft.rare.on = rareTicks
	s.raft.cfg.ApplyDelay, s.rounds = testDelay, nil
	const cycles = 4
	for i := range cycles * putsInACycle {
		var mail []Mail
		for _, id := range from(1, minConcurrent) {
			mail = append(mail, s.rawPut(id, fmt.Sprint(id, "/", i), func(err error) { require.NoError(t, err) }))
		}
		s.run(mail...)
		s.agree()
		s.now += testDelay / turnsPerDelay
	}
	batches := 0
	for _, round := range s.rounds {
		require.LessOrEqual(t, len(round.Apply), 1, "each of these regions has its own turn")
		batches += len(round.Apply)
	}
	require.InDelta(t, cycles*minConcurrent, batches, minConcurrent)
	for _, id := range from(1, minConcurrent) {
		require.True(t, s.has(fmt.Sprint(id, "/", (cycles-1)*putsInACycle-1)))
	}
}
