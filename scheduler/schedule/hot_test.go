package schedule_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// The regions with the most reads and writes do not all remain on one store.
func TestHotRegionsAreSpread(t *testing.T) {
	c := spread(schedsim.Config{RegionHeartbeat: 10 * time.Second}, 4, 80)
	c.Run(time.Minute, nil)
	requireRest(t, c)
	require.Empty(t, c.Term.Schedule.HotChoices(), "there is no traffic")
	hot := 0
	for _, r := range c.Regions() {
		if on := c.Term.Cluster.Region(r.Meta.Id).LeaderStore(); on == 1 && hot < 8 {
			r.Load.BytesRead, r.Load.KeysRead, r.Load.Seconds = 40*mebibyte, 4000, 10
			hot++
		}
	}
	require.Equal(t, 8, hot)
	most := func() (least, most int64) {
		for id := uint64(1); id <= 4; id++ {
			n := c.Term.Cluster.Tally(id).Read.Bytes
			if id == 1 {
				least, most = n, n
			}
			least, most = min(least, n), max(most, n)
		}
		return least, most
	}
	require.True(t, c.Run(20*time.Minute, func() bool {
		a, b := most()
		return a > 3*mebibyte && b < 13*mebibyte
	}), "%+v", tallies(c))
	chosen := c.Term.Schedule.HotChoices()
	require.NotZero(t, chosen[schedule.HotChoice{What: schedule.ReadSource, Store: 1}])
	to := uint64(0)
	for id := range uint64(4) {
		to += chosen[schedule.HotChoice{
			What:  schedule.ReadLeaderTarget,
			Store: id + 1,
		}] + chosen[schedule.HotChoice{What: schedule.ReadPeerTarget, Store: id + 1}]
	}
	made := uint64(0)
	for _, rec := range append(c.Term.Schedule.Operators().History(0), c.Term.Schedule.Operators().Running()...) {
		if rec.Kind == operator.HotRegion {
			made++
		}
	}
	require.NotZero(t, made)
	require.Equal(t, made, to, "a target for each operator")
}

// A region that was moved because of its reads stays there (P7): the leader balancer moves others.
func TestAHotRegionIsNotMovedBack(t *testing.T) {
	moved := 0
	for regions := 6; regions <= 12; regions++ {
		c := schedsim.New(schedsim.Config{RegionHeartbeat: time.Second, Schedule: configured()}, 3)
		c.Split(regions, 10*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
		c.Run(3*time.Minute, nil)
		hot := uint64(0)
		for _, r := range c.Regions() {
			if hot < 2 && c.Term.Cluster.Region(r.Meta.Id).LeaderStore() == 1 {
				hot++
				r.Load = cluster.Load{Size: mebibyte, Keys: 1000, KeysRead: 5000, BytesRead: hot * 10 * mebibyte, Seconds: 1}
			}
		}
		c.Run(5*time.Minute, nil)
		left := make(map[uint64]bool)
		for _, op := range slices.Backward(c.Term.Schedule.Operators().History(0)) {
			if op.Desc == "hot-read" {
				left[op.Region] = true
				moved++
			} else {
				require.False(t, left[op.Region], "%d regions: %s, %s", regions, op.Desc, op.Brief)
			}
		}
	}
	require.NotZero(t, moved)
}

// The averages of regions stay high after their load has ended, but moving them then gains nothing.
func TestIdleRegionsAreNotMovedAsHot(t *testing.T) {
	c := spread(schedsim.Config{RegionHeartbeat: 10 * time.Second}, 4, 80)
	c.Run(time.Minute, nil)
	require.True(t, c.Term.Schedule.Pause(api.HotRegion, c.Now().Add(3*time.Minute)))
	load := func(bytes uint64) {
		for _, r := range c.Regions() {
			if c.Term.Cluster.Region(r.Meta.Id).LeaderStore() == 1 {
				r.Load.BytesRead, r.Load.Seconds = bytes, 10
			}
		}
	}
	load(40 * mebibyte)
	c.Run(2*time.Minute, nil)
	require.True(t, c.Term.Schedule.ExplainBalance(c.Now()).LoadUneven)
	load(0)
	c.Run(5*time.Minute, nil)
	for _, rec := range append(c.Term.Schedule.Operators().History(0), c.Term.Schedule.Operators().Running()...) {
		require.NotEqual(t, operator.HotRegion, rec.Kind, rec.Brief)
	}
}
