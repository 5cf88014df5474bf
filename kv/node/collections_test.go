package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeRuntime has a heap with 100 live bytes, which grows at a steady rate.
type fakeRuntime struct {
	second, last int64
	rate         uint64
	percent      int
	garbage, sum uint64
	// planned has the seconds of the calls of collect. forced counts the collections at a full heap.
	planned []int64
	forced  int
}

const liveBytes = 100

func (f *fakeRuntime) goal() uint64 { return liveBytes + uint64(f.percent) }

func (f *fakeRuntime) heap() heapState {
	cycles := uint64(len(f.planned) + f.forced)
	return heapState{live: liveBytes, used: liveBytes + f.garbage, goal: f.goal(), allocated: f.sum, cycles: cycles}
}

func (f *fakeRuntime) nextSecond() (int64, bool) {
	f.second++
	f.garbage += f.rate
	f.sum += f.rate
	if liveBytes+f.garbage >= f.goal() {
		f.garbage = 0
		f.forced++
	}
	return f.second, f.second <= f.last
}

func (f *fakeRuntime) run(paced func() bool) {
	goRuntime{
		nextSecond: f.nextSecond,
		heap:       f.heap,
		collect:    func() { f.planned, f.garbage = append(f.planned, f.second), 0 },
		setPercent: func(percent int) (previous int) {
			previous, f.percent = f.percent, percent
			return previous
		},
	}.collectTogether(paced)
}

func TestStoresCollectTheirGarbageInTheSameSeconds(t *testing.T) {
	const settled, last = 1_800_000_128, 1_800_000_512
	collections := func(start int64, rate uint64) (seconds []int64) {
		f := fakeRuntime{second: start, last: last, rate: rate, percent: 100}
		f.run(func() bool { return true })
		require.Zero(t, f.forced, "each collection comes before the heap is full")
		for _, second := range f.planned {
			if second > settled {
				seconds = append(seconds, second)
			}
		}
		return seconds
	}
	busy := collections(settled-100, 10)
	require.Len(t, busy, (last-settled)/8, "the heap lasts for 15 seconds")
	require.Equal(t, busy, collections(settled-93, 14), "another start and a similar load")
	calm := collections(settled-77, 3)
	require.Len(t, calm, (last-settled)/32)
	require.Subset(t, busy, calm)
	require.Empty(t, collections(settled-50, 0), "no garbage")
}

func TestTheRuntimeChoosesTheCollectionsOfAStoreThatIsNotPaced(t *testing.T) {
	f := fakeRuntime{second: 1000, last: 1300, rate: 10, percent: 100}
	percents := make(map[int64]int)
	f.run(func() bool {
		percents[f.second] = f.percent
		return f.second > 1100 && f.second <= 1200
	})
	require.Greater(t, f.planned[0], int64(1100))
	require.LessOrEqual(t, f.planned[len(f.planned)-1], int64(1200))
	require.Equal(t, []int{100, earlyGCPercent, 100}, []int{percents[1050], percents[1150], percents[1250]})
}

func TestNoCollectionIsAddedToThoseOfTheRuntime(t *testing.T) {
	isDue := func(change func(*heapState)) bool {
		var plan collectionPlan
		plan.isDue(1023, heapState{live: 100, used: 200, goal: 250, allocated: 1000, cycles: 1})
		h := heapState{live: 100, used: 210, goal: 250, allocated: 1010, cycles: 1}
		change(&h)
		return plan.isDue(1024, h)
	}
	require.True(t, isDue(func(*heapState) {}))
	require.False(t, isDue(func(h *heapState) { h.cycles++ }), "a collection has ended, and is not swept yet")
	require.False(t, isDue(func(h *heapState) { h.used = 240 }), "the runtime is collecting")
	require.False(t, isDue(func(h *heapState) { h.used, h.goal = 150, 200 }), "the limit of memory leaves no room")
}

func TestTheHeapOfThisProcessIsKnown(t *testing.T) {
	r := newGoRuntime(t.Context())
	r.collect()
	h := r.heap()
	require.Positive(t, h.live)
	require.Positive(t, h.cycles)
	require.Greater(t, h.goal, h.live)
	require.GreaterOrEqual(t, h.allocated, h.used)
}
