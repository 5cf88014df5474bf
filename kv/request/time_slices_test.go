package request

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const milli = time.Millisecond

func begin(x *TimeSlices, owner string, now time.Duration, woken *[]string) *LongRead {
	r := &LongRead{}
	r.Wake = func() { *woken = append(*woken, owner) }
	x.Begin(r, owner, now)
	return r
}

// The reads of an owner run freely for a moment, whether it is one long read or many short ones.
func TestShortReadsRunFreely(t *testing.T) {
	x, woken := NewTimeSlices(1), []string{}
	busy := begin(x, "busy", 0, &woken)
	require.Equal(t, Continue, x.Check(busy, 5*milli), "there is a place")
	require.Equal(t, 1, x.Running())
	for i := range 5 {
		now := 10*milli + time.Duration(i)*milli/5
		page := begin(x, "pages", now, &woken)
		require.Equal(t, Continue, x.Check(page, now+milli/5))
		x.End(page, now+milli/5)
	}
	page := begin(x, "pages", 12*milli, &woken)
	require.Equal(t, WaitForSlice, x.Check(page, 12*milli+milli/5), "it has used its free time")
	x.End(page, 13*milli)
	later := begin(x, "pages", 40*milli, &woken)
	require.Equal(t, Continue, x.Check(later, 40*milli+milli/5), "there is new free time")
	require.Empty(t, woken)
}

// Owners take turns, however many reads each of them has. A read gives its place up only if others wait.
func TestOwnersAlternate(t *testing.T) {
	x, woken := NewTimeSlices(1), []string{}
	first := begin(x, "a", 0, &woken)
	require.Equal(t, Continue, x.Check(first, 2*milli))
	require.Equal(t, Continue, x.Check(first, 9*milli), "nobody waits")
	for _, owner := range []string{"a", "a", "a", "b", "c"} {
		require.Equal(t, WaitForSlice, x.Check(begin(x, owner, 9*milli, &woken), 12*milli))
	}
	require.Equal(t, WaitForSlice, x.Check(first, 20*milli))
	require.Equal(t, []string{"a"}, woken)
	require.Equal(t, 5, x.Waiting())
	x.End(first, 21*milli)
	x.Adapt(3, false, 0, 22*milli)
	require.Equal(t, []string{"a", "b", "c"}, woken)
	require.Equal(t, 2, x.Waiting())
}

func TestPlacesDependOnPointRequests(t *testing.T) {
	x := NewTimeSlices(4)
	for _, c := range []struct {
		points bool
		late   time.Duration
		want   int
	}{
		{true, 0, 3},
		{true, 2 * milli, 2},
		{true, 2 * milli, 1},
		{true, 2 * milli, 1},
		{true, 0, 1}, // nobody waits for another one
		{false, 2 * milli, 4},
	} {
		x.Adapt(4, c.points, c.late, 0)
		require.Equal(t, c.want, x.Places(), "%+v", c)
	}
	x.Adapt(1, true, milli, 0)
	require.Equal(t, 1, x.Places())
}

// With one core, reads pause after a slice of work, which may be that of several pages. They do so only while
// point requests arrive.
func TestOneCorePauses(t *testing.T) {
	for _, c := range []struct {
		oneCore, points bool
		want            time.Duration
	}{{true, true, milli}, {true, false, 0}, {false, true, 0}} {
		x, woken := NewTimeSlices(2), []string{}
		x.OneCore = c.oneCore
		x.Adapt(2, c.points, 0, 0)
		first := begin(x, "a", 0, &woken)
		require.Equal(t, Continue, x.Check(first, 2*milli))
		require.Zero(t, x.Pause(first, 2*milli), "its slice has just begun")
		x.End(first, 2*milli+milli/2)
		second := begin(x, "a", 3*milli, &woken)
		require.Equal(t, Continue, x.Check(second, 3*milli))
		require.Equal(t, Continue, x.Check(second, 3*milli+milli/2))
		require.Equal(t, c.want, x.Pause(second, 3*milli+milli/2), "%+v", c)
		require.Equal(t, Continue, x.Check(second, 5*milli))
		require.Zero(t, x.Pause(second, 5*milli), "a pause is no work")
	}
}

// If goroutines are late beside a single place, its reads pause, up to a limit. The pauses end before there
// are more places.
func TestPausesDependOnLateness(t *testing.T) {
	x, woken, now := NewTimeSlices(3), []string{}, 2*milli
	read := begin(x, "a", 0, &woken)
	require.Equal(t, Continue, x.Check(read, now))
	for i, c := range []struct {
		points      bool
		late, pause time.Duration
	}{
		{true, 2 * milli, 0}, // two places
		{true, 2 * milli, 0}, // one
		{true, 2 * milli, milli},
		{true, 2 * milli, 2 * milli},
		{true, 2 * milli, 3 * milli},
		{true, 2 * milli, 3 * milli},
		{true, milli * 3 / 4, 3 * milli},
		{true, 0, milli * 29 / 10},
		{false, 2 * milli, 0},
	} {
		x.Adapt(3, c.points, c.late, now)
		now += 5 * milli
		require.Equal(t, Continue, x.Check(read, now))
		require.Equal(t, c.pause, x.Pause(read, now), "step %d", i)
	}
}

// Reads give way to writes only after the free time of their owner, for a limited time, and without a place.
func TestReadsGiveWayToWrites(t *testing.T) {
	for writes, want := range map[int]time.Duration{0: 0, 1: 6 * milli, 3: 18 * milli, 1000: maxGiveWay} {
		x, woken := NewTimeSlices(1), []string{}
		scan := func(owner string, now time.Duration) *LongRead {
			r := begin(x, owner, now, &woken)
			r.Writes = writes
			return r
		}
		first, other := scan("a", 0), scan("b", 0) // two owners wait twice as long as one
		require.Equal(t, Continue, x.Check(first, 2*milli))
		x.End(first, 3*milli)
		require.Equal(t, want, x.GiveWay(scan("a", 3*milli), 3*milli), "%d writes", writes)
		require.Zero(t, x.GiveWay(other, 3*milli), "each owner waits for its own scans")

		long := begin(x, "a", 3*milli, &woken)
		require.Zero(t, x.GiveWay(long, 3*milli))
		require.Equal(t, Continue, x.Check(long, 3*milli), "the place is free meanwhile")
		require.Zero(t, x.GiveWay(scan("a", freeEvery), freeEvery), "there is new free time")
	}
}

func TestTooManyReadsWait(t *testing.T) {
	x, woken := NewTimeSlices(1), []string{}
	require.Equal(t, Continue, x.Check(begin(x, "a", 0, &woken), 2*milli))
	for range maxWaitingReads {
		require.Equal(t, WaitForSlice, x.Check(begin(x, "shop", 0, &woken), 2*milli))
	}
	require.Equal(t, RefuseRead, x.Check(begin(x, "shop", 0, &woken), 2*milli))
	for i := range maxWaitingReads {
		require.Equal(t, WaitForSlice, x.Check(begin(x, fmt.Sprint(i), 0, &woken), 2*milli), "others still get a place")
	}
	require.Equal(t, RefuseRead, x.Check(begin(x, "late", 0, &woken), 2*milli))
}

// Whatever reads do, no place stays free while one waits, and there are never more than places of them. Every
// waiting read is woken once.
func TestTimeSlicesAgainstRandomReads(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 3))
		x, now := NewTimeSlices(1+rng.IntN(4)), time.Duration(0)
		state := map[*LongRead]Decision{}
		var reads []*LongRead
		for range 2000 {
			now += time.Duration(rng.IntN(int(milli)))
			switch n := rng.IntN(20); {
			case n < 3:
				r := &LongRead{}
				r.Wake = func() {
					require.Equal(t, WaitForSlice, state[r])
					state[r] = Continue
				}
				x.Begin(r, fmt.Sprint(rng.IntN(5)), now)
				reads, state[r] = append(reads, r), Continue
			case n == 3:
				x.Adapt(1+rng.IntN(4), rng.IntN(2) == 0, time.Duration(rng.IntN(int(2*milli))), now)
			case len(reads) == 0:
			case n < 7:
				i := rng.IntN(len(reads))
				x.End(reads[i], now)
				delete(state, reads[i])
				reads = append(reads[:i], reads[i+1:]...)
			default:
				if r := reads[rng.IntN(len(reads))]; state[r] == Continue {
					state[r] = WaitForSlice // Wake may be called within Check
					if turn := x.Check(r, now); turn != WaitForSlice {
						state[r] = turn
					}
				}
			}
			waiting := 0
			for _, turn := range state {
				if turn == WaitForSlice {
					waiting++
				}
			}
			require.Equal(t, waiting, x.Waiting(), "seed %d", seed)
			require.False(t, waiting > 0 && x.Running() < x.Places(), "seed %d: a place is free", seed)
		}
		for _, r := range reads {
			x.End(r, now)
		}
		require.Zero(t, x.Running()+x.Waiting())
	}
}
