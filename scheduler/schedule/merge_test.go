package schedule_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// Small neighbours are merged, except those that were split recently, and the result is no longer small.
func TestSmallRegionsAreMerged(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.SplitMergeInterval = schedule.Duration(3 * time.Minute) })
	c := spread(schedsim.Config{Schedule: cfg}, 4, 64)
	for _, r := range c.Regions() {
		r.Load.Size, r.Load.Keys = mebibyte, 1000
	}
	c.Run(2*time.Minute, nil)
	require.Len(t, c.Regions(), 64, "not right after the start")
	c.Term.Schedule.PauseMerges(c.Now().Add(4 * time.Minute))
	c.Run(3*time.Minute, nil)
	require.Len(t, c.Regions(), 64, "not during a pause")
	require.True(t, c.Run(40*time.Minute, func() bool { return len(c.Regions()) <= 6 }), "%d regions", len(c.Regions()))
	c.Run(10*time.Minute, nil)
	requireRest(t, c)
	requireWhole(t, c, 3)
	for _, r := range c.Regions() {
		require.LessOrEqual(t, r.Load.Size, uint64(80*mebibyte))
	}
}

func TestAMergeMovesNoReplicaToASilentStore(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.RegionScheduleLimit, c.LeaderScheduleLimit = 0, 0 })
	c := schedsim.New(schedsim.Config{Schedule: cfg}, 4)
	c.Split(2, mebibyte, func(i int) []uint64 { return []uint64{1, 2, 3 + uint64(i)} })
	c.Run(2*time.Minute, nil)
	regions := c.Term.Cluster.Scan(nil, nil, 0)
	merge := func(at time.Time) error { return c.Term.Schedule.MergeRegions(regions[0].ID(), regions[1].ID(), at) }
	require.ErrorContains(t, merge(c.Now().Add(time.Minute)), "store 4, which does not report")
	require.NoError(t, merge(c.Now()))
}

// T19: regions that begin between the versions of a transactional key are merged with those before them, even
// if they are large.
func TestRegionsThatCutKeysAreMerged(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.MergeScheduleLimit = 0 })
	for data, want := range map[registration.Data]int{registration.TxnData: 1, registration.RawData: 6} {
		c := schedsim.New(schedsim.Config{Schedule: cfg}, 4)
		about := registration.Store{Level: feature.Latest, Claims: data}
		require.NoError(t, c.Save(c.Term.PutStore(c.Store(1).Meta, about, machine.Now{Now: c.Now(), Wall: c.Now()})))
		c.Split(6, 90*mebibyte, func(i int) []uint64 { return []uint64{1, 2, 3 + uint64(i%2)} })
		second := c.Term.Cluster.Scan([]byte("00000001"), nil, 1)[0]
		if findings := c.Term.Schedule.ExplainRegion(second, c.Now()).Findings; data == registration.TxnData {
			said(t, findings, api.Waits, "where no region may begin", `"00000001"`)
		}
		c.Run(20*time.Minute, func() bool { return len(c.Regions()) == 1 })
		require.Len(t, c.Regions(), want, data)
	}
}

// Regions are split where a keyspace begins or ends, and are not merged across these boundaries, however
// small they are.
func TestKeyspacesDivideRegions(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.SplitMergeInterval = schedule.Duration(time.Minute) })
	c := schedsim.New(schedsim.Config{Schedule: cfg}, 4)
	about := registration.Store{Level: feature.Latest, Claims: registration.KeyspaceData}
	require.NoError(t, c.Save(c.Term.PutStore(c.Store(1).Meta, about, machine.Now{Now: c.Now(), Wall: c.Now()})))
	divided := func() bool {
		boundaries := machine.KeyspaceBoundaries(keyspace.Default)
		return len(c.Regions()) == 1+len(boundaries) && !slices.ContainsFunc(boundaries, func(key []byte) bool {
			return !bytes.Equal(c.Term.Cluster.RegionOf(key).Meta.StartKey, key)
		})
	}
	require.True(t, c.Run(20*time.Minute, divided))
	c.Run(time.Hour, nil)
	require.True(t, divided())
	regions := c.Term.Cluster.Scan(nil, nil, 0)
	require.ErrorContains(t, c.Term.Schedule.MergeRegions(regions[0].ID(), regions[1].ID(), c.Now()), "another keyspace begins")
}

// Small regions with much traffic are not merged: stores may have split them because of it. When the traffic
// is gone, they are merged (P7).
func TestBusyRegionsAreMergedWhenTheirLoadIsGone(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.SplitMergeInterval = schedule.Duration(3 * time.Minute) })
	c := spread(schedsim.Config{Schedule: cfg}, 3, 8)
	for _, r := range c.Regions() {
		r.Load = cluster.Load{Size: mebibyte, Keys: 1000, KeysRead: 2000 * 60, Seconds: 60}
	}
	c.Run(40*time.Minute, nil)
	require.Len(t, c.Regions(), 8)
	said(t, explained(c).Findings, api.Note, "have much traffic")
	for _, r := range c.Regions() {
		r.Load.KeysRead = 0
	}
	require.True(t, c.Run(time.Hour, func() bool { return len(c.Regions()) == 1 }), "%d regions", len(c.Regions()))
}

// S27: a merge or a move could replace the only right replica of a region by a copy.
func TestRegionsWhoseReplicasDifferStay(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.SplitMergeInterval = schedule.Duration(time.Minute) })
	c := schedsim.New(schedsim.Config{Schedule: cfg}, 3)
	c.Split(2, mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
	r := c.Regions()[0].Meta
	self := &c.Store(r.Peers[1].StoreId).Self
	self.Differences = []consistency.Difference{{RegionID: r.Id, PeerID: r.Peers[1].Id, Outcome: consistency.NoMajority}}
	merged := func() bool { return len(c.Regions()) == 1 }
	require.False(t, c.Run(10*time.Minute, merged))
	self.Differences = nil
	require.True(t, c.Run(10*time.Minute, merged))
}

// P7: the scheduler makes no region that a store would split again.
func TestMergesStayBelowTheLimitsOfTheStores(t *testing.T) {
	for name, limits := range map[string][2]uint64{"size": {6 * mebibyte, 1 << 30}, "keys": {1 << 30, 6000}} {
		cfg := configured(func(c *schedule.Config) { c.SplitMergeInterval = schedule.Duration(time.Minute) })
		c := schedsim.New(schedsim.Config{Schedule: cfg}, 3)
		c.Split(8, 2*mebibyte, func(int) []uint64 { return []uint64{1, 2, 3} })
		for _, r := range c.Regions() {
			r.Load.Keys = 2000
		}
		c.Store(2).Self.RegionMaxSize, c.Store(2).Self.RegionMaxKeys = limits[0], limits[1]
		c.Run(20*time.Minute, nil)
		require.Less(t, len(c.Regions()), 8, name)
		for _, r := range c.Regions() {
			require.LessOrEqual(t, r.Load.Size, uint64(4*mebibyte), name)
		}
	}
}
