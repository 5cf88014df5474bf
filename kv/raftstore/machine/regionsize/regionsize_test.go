package regionsize

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// Between two counts a leader knows its region's approximate size, although it does not see which writes
// replace a pair. This needs few counts, even while the region grows.
func TestOverwritesAddNoKeys(t *testing.T) {
	limits := Limits{MaxSize: 144 << 20, MaxKeys: 1_440_000, SplitKeys: 960_000, Diff: 6 << 20}
	const pair, round = 20, 10_000
	for _, added := range []uint64{0, round / 3, round} {
		t.Run(fmt.Sprintf("%d new keys in %d writes", added, round), func(t *testing.T) {
			var w Watch
			truth, counts := uint64(5001), 0
			w.count(Size{truth * pair, truth}, w.applied)
			for range 60 {
				w.applied.Keys += round
				w.applied.Bytes += round * pair
				truth += added
				if w.urgent(&limits) {
					counts++
					w.count(Size{truth * pair, truth}, w.applied)
				}
				require.LessOrEqual(t, w.Now().Keys, truth+limits.SplitKeys/16)
				if counts > 0 {
					require.InEpsilon(t, truth, w.Now().Keys, 0.01)
					require.InEpsilon(t, truth*pair, w.Now().Bytes, 0.01)
				}
			}
			require.LessOrEqual(t, counts, 3)
		})
	}
}

// A region with the versions of one key cannot be split, so the cost of reading it must not grow with its
// size.
func TestAnIndivisibleRegionIsSeldomRead(t *testing.T) {
	limits := Limits{MaxSize: 1e12, SplitSize: 1e12, Diff: 1e12, MaxKeys: 1500, SplitKeys: 1000}
	var w Watch
	w.count(Size{}, w.applied)
	read := uint64(0)
	for range 100_000 {
		w.applied.Bytes += 50
		w.applied.Keys++
		if w.urgent(&limits) {
			read += w.applied.Keys
			w.count(w.applied.Size, w.applied)
		}
	}
	require.Less(t, read, 6*w.applied.Keys)
	require.Greater(t, w.measured.Keys, w.applied.Keys*3/4)
}

// A region just below its limit is seldom read while its pairs are overwritten. When new keys follow, it is
// read before it is much too large.
func TestOverwritesNearTheLimit(t *testing.T) {
	limits := Limits{MaxSize: 144 << 20, SplitSize: 96 << 20, MaxKeys: 1e9, SplitKeys: 1e9, Diff: 6 << 20}
	const step = 1 << 20
	var w Watch
	truth, counts := Size{142 << 20, 142}, 0
	w.count(truth, w.applied)
	write := func() (urgent bool) {
		w.applied.Bytes += step
		w.applied.Keys++
		return w.urgent(&limits)
	}
	for range 6 + 4*50 {
		if write() {
			counts++
			w.count(truth, w.applied)
		}
	}
	require.Equal(t, 1+4, counts, "one count after Diff, then one for each 50 MiB")
	for truth.Bytes += step; !write(); truth.Bytes += step {
		require.Less(t, truth.Bytes, limits.MaxSize+limits.SplitSize/2)
	}
}
