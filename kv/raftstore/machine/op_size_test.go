package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// measurements returns the measurements that the machine has asked for since the last call.
func (g *rig) measurements() (found []MeasureRegion) {
	for _, round := range g.rounds {
		for _, task := range round.Jobs {
			if m, ok := task.(MeasureRegion); ok {
				found = append(found, m)
			}
		}
	}
	g.rounds = nil
	return found
}

// counting returns the next count in the background.
func (g *rig) counting() MeasureRegion {
	g.t.Helper()
	for range 200 {
		for _, m := range g.measurements() {
			if m.Background {
				return m
			}
		}
		g.tick()
	}
	g.t.Fatal("no region is counted")
	return MeasureRegion{}
}

func sizedRig(t *testing.T) *rig {
	g := newRig(t, threeRegion())
	g.raft.cfg.Split = SplitLimits{
		MaxSize: 100, SplitSize: 50, MaxKeys: 1000, SplitKeys: 500, Diff: 10, Batch: 3,
		CheckTicks: 2,
	}
	g.lead()
	return g
}

// A measured size plus the data written since cause another measurement at once. The keys that it returns
// cause a split, which is tried again when the first attempt fails.
func TestWritesAreCounted(t *testing.T) {
	g := sizedRig(t)
	g.run(Measured{Task: g.counting(), Size: 95, Count: 10})
	g.asked = nil
	for range 4 {
		require.Empty(t, g.measurements(), "not enough was written")
		g.run(g.put("ke", 1, ignore)) // three bytes
		g.agree()
	}
	found := g.measurements()
	require.Len(t, found, 1)
	require.False(t, found[0].Background)
	ask := AskSplit{Region: g.raft.peers.find(1).region, Count: 1}
	g.run(Measured{Task: found[0], Size: 107, Count: 14, Keys: [][]byte{[]byte("kd")}})
	require.Contains(t, g.asked, SchedulerCall(ask))
	g.asked = nil
	g.run(SplitIDs{RegionID: 1, Version: 1}) // the scheduler has allocated no IDs
	for range 4 {
		g.tick()
	}
	require.Contains(t, g.asked, SchedulerCall(ask), "once more")
}

// Writes during a count are added to its result, and the scheduler is informed at once.
func TestTheSchedulerIsToldANewSize(t *testing.T) {
	g := sizedRig(t)
	task := g.counting()
	g.run(g.put("ke", 1, ignore))
	g.agree()
	g.asked = nil
	g.run(Measured{Task: task, Size: 48, Count: 16})
	n, hb := g.lastReport()
	require.Equal(t, 1, n)
	require.Equal(t, []any{true, uint64(51), uint64(17)}, []any{hb.Known, hb.Size, hb.Keys})
	g.asked = nil
	g.run(Measured{Task: task, Size: 49, Count: 16})
	n, _ = g.lastReport()
	require.Zero(t, n, "a small difference can wait for the next report")
}

// Until a region is counted, its leader uses the estimate that the scheduler has received.
func TestAnEstimateHoldsUntilTheCount(t *testing.T) {
	g := sizedRig(t)
	_, hb := g.lastReport()
	require.False(t, hb.Known)
	g.run(Estimated{RegionID: 1, PeerID: 11, Version: 1, Size: 40, Keys: 10})
	g.run(g.put("ke", 1, ignore))
	g.agree()
	g.run(Resend{})
	_, hb = g.lastReport()
	require.Equal(t, []any{true, uint64(43), uint64(11)}, []any{hb.Known, hb.Size, hb.Keys})
	g.run(Measured{Task: g.counting(), Size: 80, Count: 20})
	g.run(Estimated{RegionID: 1, PeerID: 11, Version: 1, Size: 40, Keys: 10})
	g.run(Resend{})
	_, hb = g.lastReport()
	require.Equal(t, uint64(80), hb.Size, "a late estimate is worth nothing")
}

// A region is counted again when much of it may have changed, and then the scheduler learns that it is empty.
// A region without changes causes no work.
func TestDeletionsAreCounted(t *testing.T) {
	g := sizedRig(t)
	g.run(Measured{Task: g.counting(), Size: 80, Count: 20})
	for range 100 {
		g.tick()
	}
	require.Empty(t, g.measurements())
	body := entry.AppendOp(nil, entry.DeleteRange, engine.Default, []byte("a"), []byte("z"))
	g.run(Propose{&Proposal{RegionID: 1, Done: ignore, Part: entry.Part{
		Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body,
	}}})
	g.agree()
	task := g.counting()
	g.asked = nil
	g.run(Measured{Task: task})
	_, hb := g.lastReport()
	require.Equal(t, []any{true, uint64(0), uint64(0)}, []any{hb.Known, hb.Size, hb.Keys})
}

// A region with a new range is counted again, whatever was known about it, and so are both parts of a split.
// A count of the former range is ignored.
func TestBothPartsOfASplitAreCounted(t *testing.T) {
	g := sizedRig(t)
	g.run(Measured{Task: g.counting(), Size: 80, Count: 20})
	g.run(g.put("ke", 1, ignore))
	g.agree()
	old := g.counting()
	g.run(splitAt("kd", ignore))
	g.agree()
	require.False(t, g.raft.peers.find(1).size.Known())
	g.run(Measured{Task: old, Size: 80, Count: 20})
	require.False(t, g.raft.peers.find(1).size.Known())
	counted := map[uint64]uint64{}
	for range 2 {
		task := g.counting()
		counted[task.RegionID] = task.Region.RegionEpoch.Version
		g.run(Measured{Task: task, Size: 40, Count: 10})
	}
	require.Equal(t, map[uint64]uint64{1: 2, 20: 2}, counted)
}

// A failed count is repeated after the other regions were counted.
func TestFailedCountsAreRepeated(t *testing.T) {
	g := sizedRig(t)
	g.run(Measured{Task: g.counting(), Failed: true})
	require.Empty(t, g.measurements(), "not at once")
	require.False(t, g.raft.peers.find(1).size.Known())
	g.run(Measured{Task: g.counting(), Size: 1, Count: 1})
	require.True(t, g.raft.peers.find(1).size.Known())
}

func TestAFullKeyspaceIsCountedAfterOneDeletion(t *testing.T) {
	const size, keys = 30 << 20, 10_000
	g := sizedRig(t)
	g.run(Measured{Task: g.counting(), Size: size, Count: keys})
	g.run(CountExactly{RegionID: 1})
	task := g.counting()
	require.True(t, task.Exact, "the first count may have been an estimate")
	g.run(Measured{Task: task, Size: size, Count: keys})
	for range 20 {
		g.run(CountExactly{RegionID: 1})
		g.tick()
	}
	require.Empty(t, g.measurements(), "an idle region is not read again")

	body := entry.AppendOp(nil, entry.Delete, engine.Default, []byte("ke"), nil)
	g.run(Propose{&Proposal{RegionID: 1, Done: ignore, Part: entry.Part{
		Kind: entry.Write, Epoch: entry.Epoch{Version: 1, ConfVer: 1}, Body: body,
	}}})
	g.agree()
	g.run(CountExactly{RegionID: 1})
	task = g.counting()
	g.asked = nil
	g.run(Measured{Task: task, Size: size - 1<<20, Count: keys - 1})
	_, hb := g.lastReport()
	require.EqualValues(t, size-1<<20, hb.Size, "even a small difference is reported at once")
}
