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
	x.processors = 3
	x.Adapt(false, 22*milli)
	require.Equal(t, []string{"a", "b", "c"}, woken)
	require.Equal(t, 2, x.Waiting())
}

func TestPlacesDependOnPointRequests(t *testing.T) {
	for processors, besidePoints := range map[int]int{4: 3, 1: 1} {
		x := NewTimeSlices(processors)
		x.Adapt(true, 0)
		require.Equal(t, besidePoints, x.Places())
		x.Adapt(false, 0)
		require.Equal(t, processors, x.Places())
	}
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
		x.Adapt(c.points, 0)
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
				x.Adapt(rng.IntN(2) == 0, now)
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
