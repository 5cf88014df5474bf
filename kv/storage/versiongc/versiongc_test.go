package versiongc

import (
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
			SafePoint: func() uint64 {
				mu.Lock()
				defer mu.Unlock()
				return point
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
		w := New(Options{Collect: collect, Metrics: prometheus.NewRegistry()})
		began := time.Now()
		require.NoError(t, w.region(context.Background(), &metapb.Region{}, Pass{SafePoint: 1}))
		require.InDelta(t, 99.0/50, time.Since(began).Seconds(), 0.001)
	})
}

// gc must delete the versions of a hot key faster than batches write them.
func TestAHotKeyHasAHigherRate(t *testing.T) {
	require.Equal(t, time.Second, Page{Visited: 1, Deleted: keysPerSecond}.pause())
	require.Equal(t, time.Second/10, Page{Deleted: keysPerSecond}.pause())
}

func TestWhichPassesReadAllKeys(t *testing.T) {
	r := &metapb.Region{Id: 1, RegionEpoch: &metapb.RegionEpoch{Version: 1}}
	var point uint64
	var full []uint64
	const merges, fails, follows = 3, 5, 8
	w := New(Options{
		SafePoint: func() uint64 { return point },
		Leading: func() []*metapb.Region {
			if point == follows {
				return nil
			}
			return []*metapb.Region{r}
		},
		Collect: func(_ context.Context, _ *metapb.Region, pass Pass, _ []byte) (Page, error) {
			require.Contains(t, []uint64{0, point - 1}, pass.Collected)
			if pass.Collected == 0 {
				full = append(full, point)
			}
			if point == fails {
				return Page{}, errors.New("no leader")
			}
			return Page{}, nil
		},
		Logger: zap.NewNop(), Metrics: prometheus.NewRegistry(),
	})
	for point = 1; point < 2*fullPassEvery; point++ {
		if point == merges {
			r.RegionEpoch.Version++
		}
		w.pass(t.Context())
	}
	require.Equal(t, []uint64{1, merges, fails + 1, follows + 1, follows + 1 + fullPassEvery}, full)
}
