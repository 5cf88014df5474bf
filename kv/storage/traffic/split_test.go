package traffic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
)

func newRegion(version uint64) *metapb.Region {
	return &metapb.Region{
		Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: version}, StartKey: []byte("a"),
		EndKey: []byte("y"),
	}
}

func get(key string, size int) Request {
	return Request{Start: []byte(key), Keys: 1, Bytes: uint64(size)}
}

func point(key string) Sample { return Sample{Start: []byte(key)} }

func TestChoose(t *testing.T) {
	spread := func(from, to int) (list []Sample) {
		for i := from; i < to; i++ {
			list = append(list, point(fmt.Sprintf("k%03d", i)))
		}
		return list
	}
	repeat := func(s Sample, n int) (list []Sample) {
		for range n {
			list = append(list, s)
		}
		return list
	}
	r := newRegion(1)
	require.Equal(t, "k020", string(Choose(r, spread(0, 40))), "as much on the left as on the right")
	require.Nil(t, Choose(r, spread(0, minSamples-1)), "too few say nothing")
	require.Nil(t, Choose(r, repeat(point("hot"), 40)), "one key cannot be divided")
	require.Nil(t, Choose(r, append(repeat(point("hot"), 40), spread(0, 5)...)), "nor does it help to cut off the rest")
	require.Nil(t, Choose(r, repeat(point("a"), 40)), "the region begins there")
	require.Nil(t, Choose(r, spread(0, 0)))
	outside := repeat(point("z"), 20)
	require.Nil(t, Choose(r, append(outside, repeat(point("0"), 20)...)), "keys of another region")

	scans := repeat(Sample{Start: []byte("b"), End: []byte("x")}, 40)
	require.Nil(t, Choose(r, append(scans, spread(0, 20)...)), "what reads everything is not helped")
	two := append(repeat(Sample{Start: []byte("b"), End: []byte("m")}, 20),
		repeat(Sample{Start: []byte("m"), End: []byte("x")}, 20)...)
	require.Equal(t, "m", string(Choose(r, two)), "between the ranges")

	var versions []Sample
	user := func(i int) []byte { return keys.EncodeBytes(nil, fmt.Appendf(nil, "u%d", i)) }
	for i := range 40 {
		versions = append(versions, Sample{Start: append(user(i/10), 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, byte(i))})
	}
	require.Equal(t, user(2), Choose(r, versions), "between users' keys")
}

// The thresholds apply to the estimated load. Quiet regions are not split, and without limits no region is.
func TestBusyRegionsAreSplit(t *testing.T) {
	for _, c := range []struct {
		requests, size int
		limits         Thresholds
		split          bool
	}{
		{40_000, 10, Thresholds{QPS: 3000}, true},
		{20_000, 10, Thresholds{QPS: 3000}, false},
		{20_000, 100_000, Thresholds{QPS: 3000, Bytes: 30 << 20}, true},
		{200_000, 100_000, Thresholds{}, false},
	} {
		rng := rand.New(rand.NewPCG(1, 2))
		rec := NewRecorder(rng.Uint64, time.Now)
		var at string
		s := NewSplitter(rec, c.limits, func(_ context.Context, _ *metapb.Region, key []byte) { at = string(key) })
		for range 2 {
			require.Empty(t, at, "one window is not enough")
			for range c.requests {
				if rec.Chosen() {
					rec.Add(newRegion(1), get(fmt.Sprintf("k%04d", rng.IntN(1000)), c.size))
				}
			}
			s.EndWindow(t.Context())
		}
		require.Equal(t, c.split, at != "", "%+v", c)
		if c.split {
			require.Contains(t, []byte("3456"), at[2], "about the middle: %s", at)
		}
		at = ""
		s.EndWindow(t.Context())
		require.Empty(t, at, "a new window begins empty")
	}
}

func TestAscendingKeysCauseNoSplit(t *testing.T) {
	rec := NewRecorder(rand.New(rand.NewPCG(1, 2)).Uint64, time.Now)
	s := NewSplitter(rec, Thresholds{QPS: 3000}, func(_ context.Context, _ *metapb.Region, key []byte) {
		t.Errorf("a split at %q", key)
	})
	for window := range 5 {
		for i := range 40_000 {
			if rec.Chosen() {
				rec.Add(newRegion(1), get(fmt.Sprintf("k%d%05d", window, i), 10))
			}
		}
		s.EndWindow(t.Context())
		require.NotNil(t, s.chosen[regionVersion{1, 1}], "each window by itself has a key that divides it")
	}
}

// The number of kept samples is bounded, and each request has the same chance to be kept, the last ones too.
func TestReservoir(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	rec := NewRecorder(rng.Uint64, time.Now)
	rec.TakeLoads()
	for i := range 10_000 {
		rec.Add(newRegion(1), get(fmt.Sprintf("k%05d", i), 1))
	}
	loads := rec.TakeLoads()
	require.Len(t, loads, 1)
	require.Len(t, loads[0].Samples, maxSamples)
	require.Equal(t, uint64(10_000*sampleEvery), loads[0].Requests)
	late := 0
	for _, s := range loads[0].Samples {
		if string(s.Start) >= "k05000" {
			late++
		}
	}
	require.InDelta(t, maxSamples/2, late, maxSamples/4)

	rec.Add(newRegion(1), get("k", 1))
	rec.Add(newRegion(2), get("l", 1))
	require.Equal(t, "l", string(rec.TakeLoads()[0].Samples[0].Start), "the region was split meanwhile")
	for id := range uint64(maxLoads + 10) {
		rec.Add(&metapb.Region{Id: id}, get("k", 1))
	}
	require.Len(t, rec.TakeLoads(), maxLoads)
	require.False(t, (*Recorder)(nil).Chosen())
}

func TestRecorderIsSafe(t *testing.T) {
	rec := NewRecorder(rand.Uint64, time.Now)
	rec.TakeLoads()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 10_000 {
				if rec.Chosen() {
					rec.Add(newRegion(1), get("k", 1))
				}
			}
		})
	}
	wg.Wait()
	require.Len(t, rec.TakeLoads(), 1)
}

// One sampled request represents many others. So a single large scan that is sampled must not make its region
// busy.
func TestALargeScanCountsLittle(t *testing.T) {
	rec := NewRecorder(func() uint64 { return 0 }, time.Now)
	rec.TakeLoads()
	rec.Add(newRegion(1), get("k", 4<<30))
	require.Equal(t, uint64(sampleEvery*maxWeight), rec.TakeLoads()[0].Bytes)
}
