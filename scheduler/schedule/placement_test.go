package schedule_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// With six stores in three zones, each region has a replica in each zone, a zone can fail, and a store's zone
// can change.
func TestReplicasAreSpreadOverZones(t *testing.T) {
	t.Run("by default", func(t *testing.T) { testSpread(t, "zone", nil) })
	t.Run("by location-labels", func(t *testing.T) { testSpread(t, "site", schedule.Labels{"site"}) })
}

func testSpread(t *testing.T, label string, setting schedule.Labels) {
	cfg := configured(func(c *schedule.Config) {
		c.LocationLabels = setting
		c.MaxStoreDownTime = schedule.Duration(2 * time.Minute)
	})
	c := spread(schedsim.Config{Schedule: cfg}, 6, 60)
	zones := func() string {
		for _, r := range c.Regions() {
			seen := map[string]bool{}
			for _, p := range r.Meta.Peers {
				seen[c.Term.Cluster.Store(p.StoreId).Label(label)] = true
			}
			if len(seen) != 3 {
				return fmt.Sprintf("region %d: %v", r.Meta.Id, r.Meta.Peers)
			}
		}
		return ""
	}
	for id := uint64(1); id <= 6; id++ {
		require.NoError(t, c.Save(c.Term.LabelStore(id, map[string]string{label: fmt.Sprint("z", (id+1)/2)}, false)))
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

// Two zones cannot isolate three replicas, so a lost replica is replaced only when a third zone appears.
func TestIsolationByADefaultLabel(t *testing.T) {
	cfg := configured(func(c *schedule.Config) {
		c.IsolationLevel, c.MaxStoreDownTime = "zone", schedule.Duration(2*time.Minute)
	})
	require.NoError(t, cfg.Check())
	c := spread(schedsim.Config{Schedule: cfg}, 4, 8)
	label := func(id uint64, zone string) {
		require.NoError(t, c.Save(c.Term.LabelStore(id, map[string]string{"zone": zone}, false)))
	}
	for i, zone := range []string{"a", "b", "c", "a"} {
		label(uint64(i+1), zone)
	}
	allOn := func(store uint64) bool {
		return !slices.ContainsFunc(c.Regions(), func(r *schedsim.Region) bool {
			return !slices.ContainsFunc(r.Meta.Peers, func(p *metapb.Peer) bool { return p.StoreId == store })
		})
	}
	require.True(t, c.Run(10*time.Minute, func() bool { return allOn(2) && allOn(3) && lacking(c, 3) == "" }))
	c.Kill(3)
	replaced := func() bool { return allOn(1) && allOn(4) }
	require.False(t, c.Run(10*time.Minute, replaced), "two replicas share zone a")
	label(4, "d")
	require.True(t, c.Run(10*time.Minute, replaced))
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
