package traffic

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestWhatDividesALoad(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var rec *Recorder
	key := func(format string, n int) []byte { return fmt.Appendf(nil, format, n) }
	commit := func(used ...[]byte) {
		written := keys.Version(keys.EncodeBytes(nil, used[rec.Pick(len(used))]), rng.Uint64())
		rec.Add(newRegion(1), Request{Write: true, Start: written, Keys: uint64(len(used))})
		rec.AddCommit(1, used)
	}
	row := func() { commit(key("index/%04d", rng.IntN(1000)), key("table/%04d", rng.IntN(1000))) }
	for _, c := range []struct {
		name     string
		request  func(n int)
		obstacle registration.Obstacle
	}{
		{"one key", func(int) { commit([]byte("counter")) }, registration.OneKey},
		{"ascending keys", func(n int) { commit(key("k%06d", n)) }, registration.MovingKeys},
		{"ascending keys, and gets of recent ones", func(n int) {
			commit(key("k%06d", 3000+n))
			rec.Add(newRegion(1), get(fmt.Sprintf("k%06d", n+rng.IntN(3000)), 10))
		}, registration.MovingKeys},
		{"descending keys, and gets of recent ones", func(n int) {
			commit(key("k%06d", 3000-n))
			rec.Add(newRegion(1), get(fmt.Sprintf("k%06d", 3000-n+rng.IntN(3000)), 10))
		}, registration.MovingKeys},
		{"ascending keys of several sources", func(n int) { commit(fmt.Appendf(nil, "s%d/%06d", n%10, n)) }, ""},
		{"gets beside one written key", func(int) {
			commit([]byte("total"))
			rec.Add(newRegion(1), get(fmt.Sprintf("k%06d", rng.IntN(1000)), 10))
		}, ""},
		{"a table and its index", func(int) { row() }, registration.UsedTogether},
		{"wide scans", func(n int) {
			rec.Add(newRegion(1), Request{Start: key("b%d", n%10), End: []byte("x")})
		}, registration.WideScans},
		{"random transfers", func(int) { commit(key("k%04d", rng.IntN(1000)), key("k%04d", rng.IntN(1000))) }, ""},
		{"keys of one user", func(n int) { commit(key("u%d/a", n%10), key("u%d/b", n%10)) }, ""},
		{"gets beside a few rows", func(n int) {
			rec.Add(newRegion(1), get(fmt.Sprintf("k%04d", rng.IntN(1000)), 10))
			if n%100 == 0 {
				row()
			}
		}, ""},
	} {
		rec = NewRecorder(rng.Uint64, time.Now)
		s := NewSplitter(rec, Thresholds{}, nil)
		for window := range 6 {
			for n := range 500 {
				c.request(500*window + n)
			}
			s.EndWindow(t.Context())
			_, busiest := rec.LastWindow()
			if window == 0 {
				require.Empty(t, busiest, "the first window may be incomplete")
				continue
			}
			require.Equal(t, c.obstacle, busiest[0].Obstacle, c.name)
			require.Equal(t, c.obstacle == "", busiest[0].SplitKey != nil, c.name)
			require.Equal(t, c.name == "random transfers", busiest[0].CutsTransactions, c.name)
			require.Equal(t, busiest[0].CutsTransactions, busiest[0].Quantiles != nil, c.name)
			require.NotContains(t, string(busiest[0].SplitKey), "/b", "between the keys of one user")
		}
	}
}

// Gets cause most of the load here, so a split helps unless they follow the writes.
func TestGetsBesideAscendingWrites(t *testing.T) {
	const perWindow, minute = 1000, 6 * 1000
	rng := rand.New(rand.NewPCG(1, 2))
	firstSplit := func(first int, read func(newest int) int) (window int) {
		rec := NewRecorder(rng.Uint64, time.Now)
		s := NewSplitter(rec, Thresholds{}, nil)
		for window := range 50 {
			for n := range min(perWindow, first+perWindow*window) {
				newest := minute + perWindow*window + n
				rec.Add(newRegion(1), get(fmt.Sprintf("k%06d", read(newest)), 10))
				if n%50 == 0 {
					rec.AddWrite(newRegion(1), Request{Write: true, Start: fmt.Appendf(nil, "k%06d", newest), Keys: 1})
				}
			}
			s.EndWindow(t.Context())
			_, busiest := rec.LastWindow()
			if window > 0 && busiest[0].SplitKey != nil {
				return window
			}
			if window > 1 {
				require.Contains(t, []registration.Obstacle{registration.MovingWrites, registration.MovingKeys},
					busiest[0].Obstacle)
			}
		}
		return -1
	}
	old := func(int) int { return rng.IntN(minute) }
	recent := func(newest int) int { return newest - rng.IntN(minute) }
	require.Equal(t, trailingWindows, firstSplit(perWindow, old))
	require.Equal(t, -1, firstSplit(perWindow, recent))
	require.Equal(t, -1, firstSplit(perWindow/5, recent), "the first window is incomplete")
}

// With few samples, the next window often fails to confirm a key, also if the load is uniform.
func TestChanceIsNotTakenForAscendingKeys(t *testing.T) {
	const windows = 200
	rng := rand.New(rand.NewPCG(1, 2))
	blamed := func(samples int, key func(n int) int) (count int) {
		rec := NewRecorder(rng.Uint64, time.Now)
		s := NewSplitter(rec, Thresholds{}, nil)
		for window := range 1 + windows {
			for n := range samples {
				rec.Add(newRegion(1), get(fmt.Sprintf("k%06d", key(samples*window+n)), 10))
			}
			s.EndWindow(t.Context())
			if _, busiest := rec.LastWindow(); window > 0 && busiest[0].Obstacle == registration.MovingKeys {
				count++
			}
		}
		return count
	}
	uniform := func(int) int { return rng.IntN(1000) }
	ascending := func(n int) int { return n }
	mostlyAscending := func(n int) int { return n * min(1, n%10) }
	require.Less(t, blamed(minSamples, uniform), windows/50)
	require.Less(t, blamed(40, uniform), windows/50)
	require.Equal(t, windows, blamed(minSamples, ascending))
	require.Equal(t, windows, blamed(40, mostlyAscending))
}

func TestQuantiles(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	quantiles := func(samples int, suffix string) [][]byte {
		rec := NewRecorder(rng.Uint64, time.Now)
		rec.TakeLoads()
		for range samples {
			rec.Add(newRegion(1), get(fmt.Sprintf("%04d%s", rng.IntN(6000), suffix), 10))
		}
		return rec.TakeLoads()[0].quantiles()
	}
	list := quantiles(5000, "")
	require.Len(t, list, registration.Slices-1)
	require.True(t, slices.IsSortedFunc(list, bytes.Compare))
	for i, key := range list {
		n, err := strconv.Atoi(string(key))
		require.NoError(t, err)
		require.InDelta(t, 100*(i+1), n, 250)
	}
	require.Nil(t, quantiles(minSamplesOfQuantiles-1, ""))
	require.Nil(t, quantiles(5000, strings.Repeat("x", 200)), "they would not fit into a report")
}
