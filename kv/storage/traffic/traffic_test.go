package traffic_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/storage/traffic"
	"github.com/shoal-kv/shoal/proto/registration"
)

// rig is a recorder with random numbers and a clock that the test controls.
type rig struct {
	*traffic.Recorder
	drawn uint64
	now   time.Time
}

func newRig() *rig {
	r := &rig{now: time.Unix(1000, 0)}
	r.Recorder = traffic.NewRecorder(func() uint64 { r.drawn++; return r.drawn }, func() time.Time { return r.now })
	return r
}

func (r *rig) add(region uint64, q traffic.Request) { r.Add(&metapb.Region{Id: region}, q) }

func TestSamplesStandForTheRest(t *testing.T) {
	r := newRig()
	chosen := uint64(0)
	for range 3200 {
		if r.Chosen() {
			chosen++
			r.add(7, traffic.Request{Keys: 1, Bytes: 100})
			r.add(7, traffic.Request{Write: true, Keys: 2, Bytes: 10})
			r.add(8, traffic.Request{Write: true, Keys: 1, Bytes: 1})
		}
	}
	require.EqualValues(t, 100, chosen)
	r.now = r.now.Add(10 * time.Second)
	f, ok := r.TakeRegion(7)
	require.True(t, ok)
	require.Equal(t, traffic.Flow{
		Read: traffic.Amount{Bytes: 320_000, Keys: 3200}, Written: traffic.Amount{Bytes: 32_000, Keys: 6400},
		Since: time.Unix(1000, 0), Until: time.Unix(1010, 0), Reads: 3200,
	}, f)
	all := r.TakeStore()
	require.Equal(t, traffic.Amount{Bytes: 35_200, Keys: 9600}, all.Written)
	require.Equal(t, 10*time.Second, all.Until.Sub(all.Since))
	require.Zero(t, r.TakeStore().Written)
}

// An empty flow of a region that was busy is reported once, with its interval. After that there is nothing to
// report.
func TestSilenceIsTaken(t *testing.T) {
	r := newRig()
	r.add(7, traffic.Request{Keys: 1, Bytes: 1})
	_, ok := r.TakeRegion(7)
	require.True(t, ok)
	r.now = r.now.Add(time.Minute)
	f, ok := r.TakeRegion(7)
	require.True(t, ok)
	require.Zero(t, f.Read)
	require.Equal(t, time.Minute, f.Until.Sub(f.Since))
	_, ok = r.TakeRegion(7)
	require.False(t, ok)
}

// Counts of regions that another store leads are deleted after some time, and the number of regions is
// limited.
func TestRecorderIsBounded(t *testing.T) {
	r := newRig()
	for id := range uint64(1<<16 + 10) {
		r.add(id, traffic.Request{Keys: 1, Bytes: 1})
	}
	_, ok := r.TakeRegion(1<<16 + 5)
	require.False(t, ok, "there was no room for it")
	r.now = r.now.Add(11 * time.Minute)
	r.TakeRegion(1)
	_, ok = r.TakeRegion(2)
	require.False(t, ok, "it was forgotten")
	r.add(1<<16+5, traffic.Request{Keys: 1, Bytes: 1})
	_, ok = r.TakeRegion(1<<16 + 5)
	require.True(t, ok, "there is room again")
}

func TestNoRecorderCountsNothing(t *testing.T) {
	var m *traffic.Recorder
	require.False(t, m.Chosen())
}

func TestBusiestRegionsSinceTheLastCall(t *testing.T) {
	r := newRig()
	const last = registration.MaxRegions + 2
	for id := uint64(1); id <= last; id++ {
		r.add(id, traffic.Request{Write: true, Keys: 1, Bytes: id})
	}
	r.now = r.now.Add(32 * time.Second)
	r.TakeRegion(last)
	got := r.TakeBusiest()
	require.Len(t, got.Busiest, registration.MaxRegions)
	require.Equal(t, registration.RegionRate{ID: last, Write: last}, got.Busiest[0])
	require.EqualValues(t, 2, got.Others)
	require.Equal(t, &registration.Traffic{}, r.TakeBusiest())
}

func TestWritesAreCountedExactly(t *testing.T) {
	r := newRig()
	for keys := range uint64(64) {
		r.AddWrite(&metapb.Region{Id: 7}, traffic.Request{Write: true, Keys: keys, Bytes: 1})
	}
	require.Equal(t, traffic.Amount{Bytes: 64, Keys: 63 * 64 / 2}, r.TakeStore().Written)
}

func TestWritesAreSampledByTheirKeys(t *testing.T) {
	r := traffic.NewRecorder(rand.New(rand.NewPCG(1, 2)).Uint64, time.Now)
	r.TakeLoads()
	for _, c := range []struct{ keys, batches, samples int }{
		{1, 16_000, 500}, {8, 2000, 500}, {48, 400, 600}, {512, 32, 512}, {100_000, 10, 320},
	} {
		region := &metapb.Region{Id: 7}
		keyAt := func(i int) []byte { return []byte{byte(2 * i / c.keys)} } // 0 or 1
		for range c.batches {
			r.AddWrite(region, traffic.Request{Write: true, Start: keyAt(r.Pick(c.keys)), Keys: uint64(c.keys)})
			r.SampleMore(region, c.keys, keyAt)
		}
		samples, upperHalf := r.TakeLoads()[0].Samples, 0
		require.InEpsilon(t, c.samples, len(samples), 0.1, "%+v", c)
		for _, s := range samples {
			upperHalf += int(s.Start[0])
		}
		if c.keys > 1 {
			require.InEpsilon(t, c.samples/2, upperHalf, 0.2, "%+v", c)
		}
	}
}
