package schedule_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

const mebibyte = 1 << 20

// configured returns the default configuration without limits per minute, after the given changes.
func configured(change ...func(*schedule.Config)) schedule.Config {
	cfg := schedule.DefaultConfig()
	cfg.StoreLimitAddPeer, cfg.StoreLimitRemovePeer = 10_000, 10_000
	cfg.EnableJointConsensus, cfg.EnableRaftLearner = true, true
	for _, c := range change {
		c(&cfg)
	}
	return cfg
}

// spread returns a cluster of n stores with evenly distributed regions of 10 MiB and three replicas each.
func spread(cfg schedsim.Config, n, regions int) *schedsim.Cluster {
	if cfg.Schedule.MaxReplicas == 0 {
		cfg.Schedule = configured()
	}
	c := schedsim.New(cfg, n)
	c.Split(regions, 10*mebibyte, func(i int) []uint64 {
		return []uint64{uint64(i%n) + 1, uint64((i+1+i/n%(n-1))%n) + 1, uint64((i+1+(i/n+1)%(n-1))%n) + 1}
	})
	return c
}

func tallies(c *schedsim.Cluster) (list []cluster.Tally) {
	for _, s := range c.Term.Cluster.Stores() {
		list = append(list, c.Term.Cluster.Tally(s.ID()))
	}
	return list
}

// requireWhole checks that every region has exactly its voters, all on running stores.
func requireWhole(t *testing.T, c *schedsim.Cluster, replicas int) {
	t.Helper()
	require.Empty(t, lacking(c, replicas))
}

func lacking(c *schedsim.Cluster, replicas int) string {
	for _, r := range c.Regions() {
		if r.Leader == 0 || len(r.Meta.Peers) != replicas {
			return fmt.Sprintf("region %d: %v, led by %d", r.Meta.Id, r.Meta.Peers, r.Leader)
		}
		for _, p := range r.Meta.Peers {
			if p.Role != metapb.PeerRole_Voter || !c.Store(p.StoreId).Alive {
				return fmt.Sprintf("region %d: %v", r.Meta.Id, r.Meta.Peers)
			}
		}
	}
	return ""
}

func even(c *schedsim.Cluster, share float64) bool {
	var least, most, leastLed, mostLed, n, sum, led int
	for _, s := range c.Term.Cluster.Stores() {
		if s.Meta.State != metapb.StoreState_Up || !c.Store(s.ID()).Alive {
			continue
		}
		t := c.Term.Cluster.Tally(s.ID())
		if n == 0 {
			least, most, leastLed, mostLed = t.Regions, t.Regions, t.Leaders, t.Leaders
		}
		least, most = min(least, t.Regions), max(most, t.Regions)
		leastLed, mostLed = min(leastLed, t.Leaders), max(mostLed, t.Leaders)
		sum, led, n = sum+t.Regions, led+t.Leaders, n+1
	}
	near := func(least, most, sum int) bool {
		return float64(most-least) <= max(2, 2*share*float64(sum)/float64(n))
	}
	return near(least, most, sum) && near(leastLed, mostLed, led)
}

// P7: during ten minutes of a steady, balanced cluster the scheduler does nothing, although the reported
// sizes vary a little.
func TestSteadyClusterIsLeftAlone(t *testing.T) {
	for _, stores := range []int{3, 5, 7} {
		c := spread(schedsim.Config{}, stores, 60*stores)
		c.Run(2*time.Minute, nil)
		before := c.Term.Schedule.Operators().Ended(operator.Success)
		orders := len(c.Orders)
		for minute := range 10 {
			for i, r := range c.Regions() {
				r.Load.Size = uint64(10*mebibyte + (i*7919+minute*104729)%(1<<19))
			}
			c.Run(time.Minute, nil)
		}
		require.Equal(t, before, c.Term.Schedule.Operators().Ended(operator.Success), "%v %v", c.Orders,
			c.Term.Schedule.Operators().History(3))
		require.Len(t, c.Orders, orders)
		require.Zero(t, c.Term.Schedule.Operators().Count())
	}
}

// P7: new stores get their share with no unnecessary moves, and afterwards nothing moves.
func TestJoinedStoresAreFilled(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 120)
	c.Run(time.Minute, nil)
	c.Join(4, nil)
	c.Join(5, nil)
	require.True(t, c.Run(10*time.Minute, func() bool { return even(c, 0.1) }), "%+v", tallies(c))
	requireRest(t, c)
	least := 120 * 3 * 2 / 5
	require.LessOrEqual(t, c.Orders["add"], least+8, "more moves than it takes: %v", c.Orders)
	requireWhole(t, c, 3)
	moved := fmt.Sprint(c.Orders)
	c.Run(10*time.Minute, nil)
	require.Equal(t, moved, fmt.Sprint(c.Orders), "%v", c.Term.Schedule.Operators().History(4))
}

// requireRest runs until no operator is in flight.
func requireRest(t *testing.T, c *schedsim.Cluster) {
	t.Helper()
	rests := 0
	require.True(t, c.Run(30*time.Minute, func() bool {
		if c.Term.Schedule.Operators().Count() > 0 {
			rests = 0
		}
		rests++
		return rests > 100
	}), "%v", c.Term.Schedule.Operators().Running())
}

// Stores get their share by weight.
func TestWeightsDecideTheShare(t *testing.T) {
	c := spread(schedsim.Config{}, 5, 100)
	require.NoError(t, c.Save(c.Term.TuneStore(1, cluster.Tuning{LeaderWeight: 2, RegionWeight: 0.5})))
	c.Run(5*time.Minute, nil)
	requireRest(t, c)
	one, two := c.Term.Cluster.Tally(1), c.Term.Cluster.Tally(2)
	require.InDelta(t, 0.5*float64(two.Regions), one.Regions, 4)
	require.InDelta(t, min(float64(one.Regions), 2*float64(two.Leaders)), one.Leaders, 8)
}

// In a small cluster, disks that other programs have filled still get regions, as long as some gigabytes are
// free. In a cluster with many regions, or with little free space, they do not.
func TestFullDisks(t *testing.T) {
	const gibibyte = 1 << 30
	for _, tc := range []struct {
		regions   int
		available uint64
		replicas  int
	}{{10, 20 * gibibyte, 2}, {10, 2 * gibibyte, 1}, {60, 20 * gibibyte, 1}} {
		c := schedsim.New(schedsim.Config{Schedule: configured(func(c *schedule.Config) { c.MaxReplicas = 1 })}, 2)
		for _, s := range c.Term.Cluster.Stores() {
			c.Store(s.ID()).Stats.Capacity, c.Store(s.ID()).Stats.Available = 200*gibibyte, tc.available
		}
		c.Split(tc.regions, mebibyte, func(i int) []uint64 { return []uint64{uint64(i%2) + 1} })
		c.Run(time.Minute, nil)
		require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"max-replicas": "2"})))
		c.Run(2*time.Minute, nil)
		for _, r := range c.Regions() {
			require.Len(t, r.Meta.Peers, tc.replicas, "%+v", tc)
		}
	}
}

// P6: a new leader moves regions within seconds after most of them have reported.
func TestNewTermIsUsefulAtOnce(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 60)
	c.Run(time.Minute, nil)
	c.Join(4, nil)
	c.Fall()
	adds := c.Orders["add"]
	c.Run(3*time.Second, nil)
	require.Greater(t, c.Orders["add"], adds)
}

// P5: orders and reports are lost, repeated and late, and the scheduler fails over repeatedly. At the end
// every region has exactly its peers, and no operator has acted twice.
func TestOperatorsSurviveLossAndFailover(t *testing.T) {
	for seed := uint64(1); seed <= 6; seed++ {
		state := seed
		lose := func() bool {
			state = state*6364136223846793005 + 1442695040888963407
			return state>>33%3 == 0
		}
		losing := true
		c := spread(schedsim.Config{
			Seed: seed, RegionHeartbeat: 5 * time.Second,
			LoseOrder:  func(*operator.Order) bool { return losing && lose() },
			LoseReport: func(uint64) bool { return losing && lose() },
		}, 3, 40)
		c.Join(4, nil)
		c.Join(5, nil)
		for range 20 {
			c.Run(7*time.Second, nil)
			c.Fall()
		}
		losing = false
		require.True(t, c.Run(20*time.Minute, func() bool { return even(c, 0.1) && lacking(c, 3) == "" }), "%s %+v",
			lacking(c, 3), tallies(c))
		requireRest(t, c)
		requireWhole(t, c, 3)
	}
}

// With six stores in three zones, each region has a replica in each zone, a zone can fail, and a store's zone
// can change.
func TestReplicasAreSpreadOverZones(t *testing.T) {
	cfg := configured(func(c *schedule.Config) {
		c.LocationLabels = schedule.Labels{"zone"}
		c.MaxStoreDownTime = schedule.Duration(2 * time.Minute)
	})
	c := spread(schedsim.Config{Schedule: cfg}, 6, 60)
	zones := func() string {
		for _, r := range c.Regions() {
			seen := map[string]bool{}
			for _, p := range r.Meta.Peers {
				seen[c.Term.Cluster.Store(p.StoreId).Label("zone")] = true
			}
			if len(seen) != 3 {
				return fmt.Sprintf("region %d: %v", r.Meta.Id, r.Meta.Peers)
			}
		}
		return ""
	}
	for id := uint64(1); id <= 6; id++ {
		require.NoError(t, c.Save(c.Term.LabelStore(id, map[string]string{"zone": fmt.Sprint("z", (id+1)/2)}, false)))
	}
	require.True(t, c.Run(10*time.Minute, func() bool { return zones() == "" && lacking(c, 3) == "" }), zones())
	requireRest(t, c)
	require.True(t, even(c, 0.1), "%+v", tallies(c))
	c.Kill(1)
	c.Kill(2)
	for _, r := range c.Regions() {
		require.NotZero(t, r.Leader, "it lost its quorum with one zone")
	}
	c.Revive(1)
	require.True(t, c.Run(20*time.Minute, func() bool { return zones() == "" && lacking(c, 3) == "" }), zones())
}

// Placement rules: more replicas for a range, learners on separate stores, and a split at the boundaries of
// the rules.
func TestRulesByRange(t *testing.T) {
	c := spread(schedsim.Config{}, 5, 20)
	c.Join(6, map[string]string{"engine": "columns"})
	c.Run(time.Minute, nil)
	require.Zero(t, c.Term.Cluster.Tally(6).Regions, "it is set apart")
	require.NoError(t, c.Save(c.Term.SetRules(machine.Rules{Set: []*placement.Rule{
		{
			GroupID: "pd", ID: "five", Index: 1, Override: true, Role: placement.Voter, Count: 5, StartKey: []byte("00000003x"),
			EndKey: []byte("00000007"),
		},
		{
			GroupID: "columns", ID: "copy", Role: placement.Learner, Count: 1, StartKey: []byte("00000010"),
			LabelConstraints: []placement.Constraint{
				{Key: "engine", Op: placement.In, Values: []string{"columns"}},
			},
		},
	}})))
	want := func() string {
		for _, r := range c.Regions() {
			start, n := string(r.Meta.StartKey), 3
			switch {
			case start >= "00000003x" && start < "00000007":
				n = 5
			case start >= "00000010":
				n = 4
			}
			if len(r.Meta.Peers) != n {
				return fmt.Sprintf("region from %q: %v", start, r.Meta.Peers)
			}
		}
		return ""
	}
	require.True(t, c.Run(10*time.Minute, func() bool { return len(c.Regions()) == 21 && want() == "" }), want())
	require.Equal(t, 10, c.Term.Cluster.Tally(6).Learners)
	require.Zero(t, c.Term.Cluster.Tally(6).Leaders)
}

// A store whose disk is full rejects writes. It leads no region that another store can lead, gets no new
// regions, and gives regions away.
func TestFullStoreIsRelieved(t *testing.T) {
	c := spread(schedsim.Config{}, 4, 60)
	for id := uint64(1); id <= 4; id++ {
		c.Store(id).Stats.Capacity, c.Store(id).Stats.Available = 100<<30, 90<<30
	}
	c.Run(2*time.Minute, nil)
	full := func() cluster.Tally { return c.Term.Cluster.Tally(2) }
	held := full().Regions
	c.Store(2).Stats.Available = 0
	require.True(t, c.Run(3*time.Minute, func() bool { return full().Leaders == 0 }), "%+v", tallies(c))
	require.True(t, c.Run(10*time.Minute, func() bool { return full().Regions < held/3 }), "%+v", tallies(c))
	c.Run(time.Minute, nil)
	require.Zero(t, full().Leaders, "balance gives it none")
	c.Store(2).Stats.Available = 90 << 30
	require.True(t, c.Run(20*time.Minute, func() bool { return even(c, 0.1) }), "%+v", tallies(c))
}

// A store with a full disk rejects snapshots, so it gets no peer whatever the configured ratios allow.
func TestFullStoreGetsNoPeer(t *testing.T) {
	cfg := configured(func(c *schedule.Config) { c.LowSpaceRatio, c.HighSpaceRatio = 1, 1 })
	c := spread(schedsim.Config{Schedule: cfg}, 3, 40)
	c.Join(4, nil)
	c.Store(4).Stats.Capacity, c.Store(4).Stats.Available = 100<<30, 0
	c.Run(10*time.Minute, nil)
	require.Zero(t, c.Term.Cluster.Tally(4).Regions)
}

// Rules and balancers determine where leaders are.
func TestLeadersAreEvictedGrantedAndPinned(t *testing.T) {
	c := spread(schedsim.Config{}, 4, 60)
	c.Run(2*time.Minute, nil)
	led := func(id uint64) int { return c.Term.Cluster.Tally(id).Leaders }
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{
		Name:   api.EvictLeader,
		Stores: []uint64{2},
	})))
	require.True(t, c.Run(3*time.Minute, func() bool { return led(2) == 0 }))
	c.Run(time.Minute, nil)
	require.Zero(t, led(2), "balance gives it none")
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.EvictLeader, Removed: true})))
	require.True(t, c.Run(5*time.Minute, func() bool { return even(c, 0.1) }))
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{
		Name:   api.GrantLeader,
		Stores: []uint64{3},
	})))
	require.True(t, c.Run(5*time.Minute, func() bool { return led(3) == c.Term.Cluster.Tally(3).Regions }))
	require.NoError(t, c.Save(c.Term.SetBalancer(schedule.BalancerConfig{Name: api.GrantLeader, Removed: true})))
	c.Store(1).Stats.SlowScore = 100
	require.True(t, c.Run(5*time.Minute, func() bool { return led(1) == 0 }))
	c.Store(1).Stats.SlowScore = 1
	c.Store(1).Stats.IsStopping = true
	c.Run(5*time.Minute, nil)
	require.Zero(t, led(1), "a stopping store gets none")
	c.Store(1).Stats.IsStopping = false
	require.True(t, c.Run(5*time.Minute, func() bool { return even(c, 0.1) }))
}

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
	load(0)
	c.Run(5*time.Minute, nil)
	require.NotZero(t, c.Term.Schedule.HotChoices()[schedule.HotChoice{What: schedule.ReadSource, Store: 1}])
	for _, rec := range append(c.Term.Schedule.Operators().History(0), c.Term.Schedule.Operators().Running()...) {
		require.NotEqual(t, operator.HotRegion, rec.Kind, rec.Brief)
	}
}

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

// The leaders of the parts of a region are spread, but not immediately after the split: clients are learning
// of the new regions then.
func TestLeadersRestAfterASplit(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 3)
	c.Run(time.Minute, nil)
	var keys [][]byte
	for i := range 9 {
		keys = append(keys, fmt.Appendf(nil, "00000001-%02d", i))
	}
	_, err := c.Term.Schedule.Split(keys, c.Now())
	require.NoError(t, err)
	require.True(t, c.Run(time.Minute, func() bool { return len(c.Regions()) == 12 }))
	again := schedule.BalancerConfig{Name: api.BalanceLeader} // without the long pause of an idle balancer
	require.NoError(t, c.Term.Schedule.SetBalancer(again, c.Now()))
	c.Run(time.Minute, nil)
	moved := 0
	for _, op := range c.Term.Schedule.Operators().History(0) {
		if at, split := c.Term.Schedule.SplitAt(op.Region); split && op.Desc == "balance-leader" && op.Started.After(at) {
			moved++
			require.GreaterOrEqual(t, op.Started.Sub(at), time.Second)
		}
	}
	require.NotZero(t, moved)
}

// The regions of a group are scattered: each store gets its share of peers and leaders.
func TestScatter(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 3)
	c.Run(time.Minute, nil)
	for id := uint64(4); id <= 6; id++ {
		c.Join(id, nil)
	}
	c.Term.Schedule.Pause(api.BalanceRegion, c.Now().Add(time.Hour))
	c.Term.Schedule.Pause(api.BalanceLeader, c.Now().Add(time.Hour))
	var keys [][]byte
	for i := range 21 {
		keys = append(keys, fmt.Appendf(nil, "00000001-%02d", i))
	}
	_, err := c.Term.Schedule.Split(keys, c.Now())
	require.NoError(t, err)
	require.True(t, c.Run(time.Minute, func() bool { return len(c.Regions()) == 24 }))
	c.Run(2*time.Second, nil)
	scatter := func() int {
		for _, r := range c.Regions() {
			require.NoError(t, c.Term.Scatter(r.Meta.Id, "table-1", machine.Now{Now: c.Now(), LeaseEnd: c.Now().Add(time.Hour)}))
		}
		return c.Term.Schedule.Operators().Count()
	}
	require.NotZero(t, scatter())
	moving := scatter()
	require.NotZero(t, moving)
	c.Run(2*time.Minute, nil)
	require.Zero(t, scatter(), "asked once more, with all in their places")
	requireWhole(t, c, 3)
	for i, tally := range tallies(c) {
		require.InDelta(t, 12, tally.Regions, 2, "store %d: %+v", i+1, tallies(c))
		require.InDelta(t, 4, tally.Leaders, 2, "store %d: %+v", i+1, tallies(c))
	}
}

// A region that a balancer is about to move can be scattered at once.
func TestScatterReplacesBalance(t *testing.T) {
	c := spread(schedsim.Config{}, 3, 3)
	c.Run(time.Minute, nil)
	for id := uint64(4); id <= 6; id++ {
		c.Join(id, nil)
	}
	c.Term.Schedule.Pause(api.BalanceRegion, c.Now().Add(time.Hour))
	c.Term.Schedule.Pause(api.BalanceLeader, c.Now().Add(time.Hour))
	c.Run(time.Minute, func() bool { return c.Term.Schedule.Operators().Count() == 0 })
	at := machine.Now{Now: c.Now(), LeaseEnd: c.Now().Add(time.Hour)}
	r := c.Term.Cluster.Region(c.Regions()[0].Meta.Id)
	require.NoError(t, c.Term.Scatter(c.Regions()[1].Meta.Id, "g", at)) // the group now has peers on this region's stores
	other := r.Meta.Peers[0].StoreId
	if other == r.LeaderStore() {
		other = r.Meta.Peers[1].StoreId
	}
	begin := func(p operator.Priority) {
		t.Helper()
		step := operator.TransferLeader{From: r.LeaderStore(), To: other}
		require.NoError(t, c.Term.Schedule.Add(c.Now(), operator.New("test", "transfer", operator.Leader, p, r, step)))
	}
	begin(operator.High)
	require.ErrorContains(t, c.Term.Scatter(r.ID(), "g", at), "has an operator already")
	c.Term.Schedule.Cancel(r.ID(), c.Now())
	begin(operator.Low)
	require.NoError(t, c.Term.Scatter(r.ID(), "g", at))
	op, _ := c.Term.Schedule.Operators().Of(r.ID())
	require.Equal(t, "scatter-region", op.Desc)
}
