package oracle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

const window = 3 * time.Second

var start = time.Unix(1000, 0)

// grant repeats the request until the verdict is not SaveFirst, and stores the persisted bound in saved.
func grant(t require.TestingT, o *Timestamps, saved *int64, count uint32, wall int64) TimestampGrant {
	for range 3 {
		g := o.Next(count, wall, start)
		if g.Verdict != SaveFirst {
			return g
		}
		require.Greater(t, g.Save, *saved, "a bound never goes back")
		*saved = g.Save
		o.Saved(g.Save)
	}
	require.FailNow(t, "the oracle asks for larger and larger bounds without serving")
	return TimestampGrant{}
}

func compose(g TimestampGrant) int64 { return g.Physical<<timestamp.LogicalBits | g.Logical }

// P1: the end of a window is saved before any timestamp of the window is allocated.
func TestTimestampWindowIsSavedBeforeServing(t *testing.T) {
	o := NewTimestamps(0, 5000, window)
	g := o.Next(1, 5000, start)
	require.Equal(t, TimestampGrant{Verdict: SaveFirst, Save: 8000}, g)
	require.Equal(t, SaveFirst, o.Next(1, 5000, start).Verdict, "an unsaved bound serves nothing")
	o.Saved(8000)
	g = o.Next(3, 5000, start)
	require.Equal(t, TimestampGrant{Verdict: Granted, Physical: 5000, Logical: 3}, g)
	require.Equal(t, TimestampGrant{Verdict: Granted, Physical: 7999, Logical: 1}, o.Next(1, 7999, start))
	require.Equal(t, SaveFirst, o.Next(1, 8000, start).Verdict, "the bound itself is the next leader's")
}

// P1: a new leader begins above the last saved bound, even if its clock is behind.
func TestTimestampStartsAboveSavedBound(t *testing.T) {
	saved := int64(9000)
	o := NewTimestamps(saved, 5000, window)
	g := grant(t, o, &saved, 1, 5000)
	require.Equal(t, int64(9001), g.Physical)
}

// P1: when the logical part is used up, the physical part increases, whatever the clock says.
func TestTimestampLogicalOverflowMovesPhysical(t *testing.T) {
	saved := int64(0)
	o := NewTimestamps(0, 5000, window)
	last := grant(t, o, &saved, MaxLogical-1, 5000)
	require.Equal(t, int64(MaxLogical-1), last.Logical)
	next := grant(t, o, &saved, 1, 5000)
	require.Equal(t, int64(5001), next.Physical)
	require.Equal(t, int64(1), next.Logical)
}

// A client that requests the largest batches all the time moves timestamps only a little ahead of the clock.
// It is still served, and small batches never wait.
func TestLargeBatchesHaveABoundedLead(t *testing.T) {
	o, served := NewTimestamps(0, 5000, window), 0
	o.Saved(1 << 40)
	for ms := range int64(2000) {
		wall, now := 5000+ms, start.Add(time.Duration(ms)*time.Millisecond)
		for range 10 {
			if o.Next(MaxLogical-1, wall, now).Verdict == Granted {
				served++
			}
		}
		require.Equal(t, Granted, o.Next(smallBatch, wall, now).Verdict)
		require.LessOrEqual(t, o.Physical()-wall, int64(maxBatchLead+2))
	}
	require.Greater(t, served, 500)
}

// A small batch never waits, so it may begin a new millisecond. A large one must not use up the rest of that.
func TestSmallBatchesMakeNoRoomForLargeOnes(t *testing.T) {
	o := NewTimestamps(0, 5000, window)
	o.Saved(1 << 40)
	for range 10 * maxBatchLead {
		require.Equal(t, Granted, o.Next(1, 5000, start).Verdict)
		o.Next(MaxLogical-2, 5000, start)
	}
	require.EqualValues(t, 5000+maxBatchLead, o.Physical())
}

// The TTLs of locks are measured in timestamps. So timestamps advance while the clock, which was set back,
// has not caught up.
func TestTimestampsGoOnWhenTheClockGoesBack(t *testing.T) {
	saved := int64(0)
	o := NewTimestamps(0, 5_000_000, window)
	require.Equal(t, int64(5_000_000), grant(t, o, &saved, 1, 5_000_000).Physical)
	o.Saved(6_000_000)
	at := start
	for passed := int64(0); passed < 4000; passed += 3 {
		g := o.Next(1, 4_998_000+passed, at)
		require.Equal(t, max(5_000_000+passed/2, 4_998_000+passed), g.Physical)
		at = at.Add(3 * time.Millisecond)
	}
}

// An estimate is neither below the allocated timestamps nor above the future ones. Consider a wall clock that
// is hours ahead: it may be corrected before anybody requests a timestamp.
func TestEstimateDoesNotFollowAJump(t *testing.T) {
	const hours = 8 * 3600 * 1000
	o := NewTimestamps(0, 5_000_000, window)
	o.Saved(6_000_000)
	require.Equal(t, int64(5_001_000), o.Estimate(5_001_000, start.Add(time.Second), start))
	require.Equal(t, int64(5_001_000), o.Estimate(5_001_000+hours, start.Add(time.Second), start))
	at := start.Add(2 * time.Second)
	require.Equal(t, int64(5_002_000), o.Next(1, 5_002_000, at).Physical)
	require.Equal(t, int64(5_003_000), o.Estimate(5_003_000+hours, at.Add(time.Second), start))
	require.Equal(t, int64(5_002_500), o.Estimate(4_000_000, at.Add(time.Second), start), "the clock was set back")
	require.Equal(t, int64(5_002_500), o.Next(1, 4_000_000, at.Add(time.Second)).Physical)
}

func TestTimestampCountLimits(t *testing.T) {
	o := NewTimestamps(0, 5000, window)
	require.Equal(t, TooMany, o.Next(0, 5000, start).Verdict)
	require.Equal(t, TooMany, o.Next(MaxLogical, 5000, start).Verdict)
}

func TestTimestampRenewKeepsAhead(t *testing.T) {
	o := NewTimestamps(0, 5000, window)
	bound := o.Renew(5000)
	require.Equal(t, int64(8000), bound)
	o.Saved(bound)
	require.Zero(t, o.Renew(6000))
	require.Equal(t, int64(9500), o.Renew(6500))
	o.Saved(4000) // a late report of a lower bound has no effect
	require.Zero(t, o.Renew(6000))
}

// P1: timestamps strictly increase through any number of failovers, clock steps of an hour in either
// direction, and lost and late writes of the bound.
func TestTimestampsStrictlyIncrease(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		wall := int64(10_000_000)
		durable := int64(0)
		var last int64
		o := NewTimestamps(durable, wall, window)
		for range rapid.IntRange(1, 400).Draw(r, "steps") {
			switch rapid.SampledFrom([]string{"ask", "ask", "ask", "step", "fail over", "renew"}).Draw(r, "what") {
			case "ask":
				count := rapid.IntRange(1, MaxLogical-1).Draw(r, "count")
				g := o.Next(uint32(count), wall, start)
				if g.Verdict == SaveFirst {
					switch rapid.IntRange(0, 2).Draw(r, "write") {
					case 0: // durable and reported
						durable = g.Save
						o.Saved(g.Save)
					case 1: // durable, but not reported
						durable = g.Save
					}
					continue
				}
				if g.Verdict == Later {
					continue
				}
				require.Equal(r, Granted, g.Verdict)
				require.Less(r, g.Physical, durable, "what is served lies below what is durable")
				require.Less(r, g.Logical, int64(MaxLogical))
				require.GreaterOrEqual(r, g.Logical, int64(count), "a batch lies within one physical part")
				require.Greater(r, compose(g)-int64(count)+1, last, "the batch's first is above the last batch")
				last = compose(g)
			case "step":
				wall += rapid.Int64Range(-3_600_000, 3_600_000).Draw(r, "clock")
			case "fail over":
				o = NewTimestamps(durable, wall, window)
			case "renew":
				if bound := o.Renew(wall); bound > 0 {
					durable = bound
					o.Saved(bound)
				}
			}
		}
	})
}

func TestID(t *testing.T) {
	a := NewIDs(0, 1000)
	require.Equal(t, IDGrant{Verdict: SaveFirst, Save: 1000}, a.Next(1))
	a.Saved(1000)
	for want := uint64(1); want <= 1000; want++ {
		require.Equal(t, IDGrant{Verdict: Granted, First: want, Last: want}, a.Next(1))
	}
	require.Equal(t, IDGrant{Verdict: SaveFirst, Save: 2000}, a.Next(1))
	require.Equal(t, TooMany, a.Next(0).Verdict)
	require.Equal(t, TooMany, a.Next(maxIDs+1).Verdict)
}

// P2: ids are unique and increasing through failovers in the middle of an allocation.
func TestIDsIncreaseOverFailovers(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		var durable, last uint64
		a := NewIDs(durable, 10)
		for range rapid.IntRange(1, 300).Draw(r, "steps") {
			if rapid.IntRange(0, 9).Draw(r, "what") == 0 {
				a = NewIDs(durable, 10)
				continue
			}
			g := a.Next(uint64(rapid.IntRange(1, 25).Draw(r, "count")))
			if g.Verdict == SaveFirst {
				if rapid.Bool().Draw(r, "durable") {
					durable = max(durable, g.Save)
					if rapid.Bool().Draw(r, "known") {
						a.Saved(g.Save)
					}
				}
				continue
			}
			require.Greater(r, g.First, last)
			require.GreaterOrEqual(r, g.Last, g.First)
			require.LessOrEqual(r, g.Last, durable)
			last = g.Last
		}
	})
}
