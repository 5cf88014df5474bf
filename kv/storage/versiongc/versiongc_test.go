package versiongc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// The old versions in each region are deleted once for each safe point, page by page. A region that fails is
// tried again.
func TestRegionsAreCollectedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // the test holds it, except while the time advances
		mu.Lock()
		var point uint64
		var calls []string
		fails := true
		regions := []*metapb.Region{{Id: 1, StartKey: []byte("a")}, {Id: 2, StartKey: []byte("m")}}
		w := Start(Options{
			Cluster: func() *registration.Cluster {
				mu.Lock()
				defer mu.Unlock()
				return &registration.Cluster{GCSafePoint: point}
			},
			Leading: func() []*metapb.Region { return regions },
			Collect: func(_ context.Context, r *metapb.Region, pass Pass, from []byte) (Page, error) {
				calls = append(calls, fmt.Sprintf("%d %s@%d", r.Id, from, pass.SafePoint))
				if r.Id == 1 && fails {
					return Page{}, errors.New("no leader")
				}
				if r.Id == 2 && string(from) == "m" {
					return Page{Visited: 500, Next: []byte("p")}, nil
				}
				return Page{Visited: 1}, nil
			},
			Logger: zap.NewNop(), Metrics: prometheus.NewRegistry(),
		})
		defer w.Close()
		defer mu.Unlock()
		after := func(want ...string) {
			t.Helper()
			calls = nil
			mu.Unlock()
			time.Sleep(lookEvery + lookEvery/2)
			synctest.Wait()
			mu.Lock()
			require.Equal(t, want, calls)
		}
		after()
		point = 10
		after("1 a@10", "2 m@10", "2 p@10")
		fails = false
		after("1 a@10")
		after()
		point = 20
		regions = regions[1:]
		after("2 m@20", "2 p@20")
	})
}

// The rate is limited: a number of keys takes a minimum number of seconds.
func TestRateIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pages := 0
		collect := func(context.Context, *metapb.Region, Pass, []byte) (Page, error) {
			if pages++; pages == 100 {
				return Page{}, nil
			}
			return Page{Visited: keysPerSecond / 50, Next: []byte("x")}, nil
		}
		w := New(Options{
			Cluster: func() *registration.Cluster { return &registration.Cluster{GCSafePoint: 1} },
			Leading: func() []*metapb.Region { return []*metapb.Region{{}} },
			Collect: collect, Metrics: prometheus.NewRegistry(),
		})
		began := time.Now()
		w.round(t.Context())
		require.InDelta(t, 99.0/50, time.Since(began).Seconds(), 0.001)
	})
}

// gc must delete the versions of a hot key faster than batches write them.
func TestAHotKeyHasAHigherRate(t *testing.T) {
	require.Equal(t, time.Second, Page{Visited: 1, Deleted: keysPerSecond}.pause())
	require.Equal(t, time.Second/10, Page{Deleted: keysPerSecond}.pause())
}

// rig is a store whose safe points are whole hours.
type rig struct {
	t     *testing.T
	w     *Worker
	hour  uint64
	led   []*metapb.Region
	saved []byte
	told  registration.Cluster
	// answer returns the page for a call. It may be nil.
	answer func(id uint64, pass Pass, from []byte) (Page, error)
	// calls has "REGION:COLLECTED-SAFEPOINT" for each first page, with "!" unless it is a dry run.
	calls []string
}

func newRig(t *testing.T, regions uint64) *rig {
	r := &rig{t: t}
	for id := range regions {
		r.led = append(r.led, &metapb.Region{Id: id + 1, RegionEpoch: &metapb.RegionEpoch{Version: 1}})
	}
	r.restart()
	return r
}

func (r *rig) restart() {
	r.w = New(Options{
		Cluster: func() *registration.Cluster {
			told := r.told
			told.GCSafePoint = r.hour * timestamp.Span(time.Hour)
			return &told
		},
		Leading: func() []*metapb.Region { return r.led }, Collect: r.collect,
		Saved: r.saved, Save: func(b []byte) { r.saved = b },
		Sleep:  func(context.Context, time.Duration) bool { return true },
		Logger: zap.NewNop(), Metrics: prometheus.NewRegistry(),
	})
}

func (r *rig) collect(_ context.Context, in *metapb.Region, pass Pass, from []byte) (Page, error) {
	hour := timestamp.Span(time.Hour)
	call := fmt.Sprintf("%d:%d-%d", in.Id, pass.Collected/hour, pass.SafePoint/hour)
	if !pass.DryRun {
		call += "!"
	}
	if bytes.Equal(from, in.StartKey) {
		r.calls = append(r.calls, call)
	}
	if r.answer == nil {
		return Page{}, nil
	}
	return r.answer(in.Id, pass, from)
}

// round requires the passes that a round begins.
func (r *rig) round(hour uint64, want ...string) {
	r.t.Helper()
	r.hour, r.calls = hour, nil
	r.w.round(r.t.Context())
	require.Equal(r.t, want, r.calls)
}

func TestWhichPassesReadAllKeys(t *testing.T) {
	r := newRig(t, 1)
	r.round(1, "1:0-1")
	r.round(2, "1:1-2")
	r.led[0].RegionEpoch.Version++
	r.round(3, "1:2-3", "1:0-3")

	r.answer = func(uint64, Pass, []byte) (Page, error) { return Page{}, errors.New("no leader") }
	r.round(4, "1:3-4", "1:3-4")
	r.answer = nil
	r.round(4, "1:3-4")

	led := r.led
	r.led = nil
	r.round(5)
	r.led = led
	r.round(6, "1:5-6", "1:4-6") // the other leader may have left garbage
	r.round(26, "1:6-26")
	r.round(27, "1:26-27", "1:0-27")

	r.led = nil
	r.round(51)
	require.Empty(t, r.w.progress)
}

func TestARestartKeepsTheProgress(t *testing.T) {
	r := newRig(t, 2)
	r.round(1, "1:0-1", "2:0-1")
	r.restart()
	r.round(1)
	r.round(2, "1:1-2", "2:1-2")
	r.restart()
	r.round(25, "1:2-25", "2:2-25", "1:0-25", "2:0-25")
}

func TestOnlyGarbageEndsADryRun(t *testing.T) {
	r := newRig(t, 3)
	r.answer = func(id uint64, _ Pass, _ []byte) (Page, error) { return Page{HasGarbage: id == 2}, nil }
	r.round(1, "1:0-1", "2:0-1", "2:0-1!", "3:0-1")
}

// Region 1 has many cold keys, and the safe point moves while they are read.
func TestChangesDoNotWaitForTheBacklog(t *testing.T) {
	const coldPages = 3 * leastBacklogPages
	r, pages := newRig(t, 2), 0
	r.answer = func(id uint64, pass Pass, _ []byte) (Page, error) {
		if id != 1 || pass.Collected > 0 {
			return Page{}, nil
		}
		r.hour = 2
		pages++
		if pages == coldPages {
			return Page{}, nil
		}
		return Page{Next: []byte("more")}, nil
	}
	r.round(1, "1:0-1")
	require.Equal(t, leastBacklogPages, pages)
	r.round(2, "1:1-2", "2:1-2", "2:0-2")
	require.Equal(t, coldPages, pages, "the full pass has continued")
	r.round(2, "1:1-2")
	r.round(2)
}

func FuzzProgress(f *testing.F) {
	f.Add(encodeProgress(map[uint64]*progress{2: {version: 3, collected: 1 << 63, full: 5}, 9: {version: 1}}))
	f.Add([]byte{2, 0x80})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		regions := decodeProgress(encoded)
		require.Equal(t, regions, decodeProgress(encodeProgress(regions)))
	})
}

// A consumer keeps only the versions of its own keyspace. When its hold ends, the next pass begins where the
// last one has stopped.
func TestAConsumerHoldsOnlyItsKeyspace(t *testing.T) {
	r, hour := newRig(t, 2), timestamp.Span(time.Hour)
	for _, in := range r.led {
		in.StartKey, in.EndKey = keyspace.Range(keyspace.Txn, uint32(in.Id))
	}
	r.round(1, "1:0-1", "2:0-1")
	r.told.Held = registration.Held{1: 2 * hour}
	r.round(3, "2:1-3") // not all stores know the hold yet
	r.told.HeldHeard = true
	r.round(4, "2:3-4", "1:1-2")
	r.round(5, "2:4-5")
	r.told.Held = nil
	r.round(6, "1:5-6", "2:5-6", "1:2-6")
}
