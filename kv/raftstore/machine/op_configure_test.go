package machine

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A region that is too large for new limits is found even without writes.
func TestNewLimitsHoldForRegionsAtRest(t *testing.T) {
	g := sizedRig(t)
	g.run(Measured{Task: g.counting(), Size: 95, Count: 10})
	for range 50 {
		g.tick()
		require.Empty(t, g.measurements(), "the region is small enough, and does not change")
	}
	next := g.raft.cfg.Settings
	next.Split.MaxSize, next.Split.SplitSize = 60, 30
	g.run(Configure{next})
	task := g.counting()
	require.Equal(t, next.Split, task.Limits)
	g.asked = nil
	g.run(Measured{Task: task, Size: 95, Count: 10, Keys: [][]byte{[]byte("kd")}})
	require.Contains(t, g.asked, SchedulerCall(AskSplit{Region: g.raft.peers.find(1).region, Count: 1}))

	next.Split.MaxSize = 200
	g.run(Configure{next})
	g.asked = nil
	for range 4 {
		g.tick()
	}
	require.NotContains(t, g.asked, SchedulerCall(AskSplit{Region: g.raft.peers.find(1).region, Count: 1}),
		"the region is small enough again")
}

// The next check of the log uses the new limits.
func TestNewLimitsCompactTheLog(t *testing.T) {
	m, p := leading(t, false)
	settings := m.cfg.Settings
	settings.LogGC = LogGC{Ticks: 1, Threshold: 10, Count: 1000}
	m.Handle([]Mail{Configure{settings}}, 3)
	grow(t, m, p, 100, 1)
	require.Zero(t, m.logs.compactTarget(p), "peer 4 lacks the entries")
	settings.LogGC.Count = 50
	m.Handle([]Mail{Configure{settings}}, 3)
	require.Equal(t, p.applied.Index-25, m.logs.compactTarget(p))
}
