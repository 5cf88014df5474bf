package view_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// whyNotStop returns what is missing before some stores can stop.
func whyNotStop(c *schedsim.Cluster, stores ...uint64) string {
	return strings.Join(view.View{Leader: leader{c}}.CanStop(stores, nil).Missing, "; ")
}

func stateOf(c *schedsim.Cluster, store uint64) cluster.State {
	return c.Term.Cluster.Store(store).State(c.Now())
}

func TestCanStop(t *testing.T) {
	c := threeStores()
	v := view.View{Leader: leader{c}}
	require.Equal(t, api.CanStop{CanStop: true, Missing: []string{}}, v.CanStop([]uint64{1}, nil))
	require.Contains(t, whyNotStop(c, 1, 2), "2 of 3 voters would stop (10 regions")
	require.Equal(t, 10, v.CanStop([]uint64{1}, []uint64{2}).Regions)

	r := *c.Term.Cluster.Region(c.Regions()[0].Meta.Id)
	r.Pending = append(r.Pending, r.OnStore(2))
	require.NoError(t, c.Report(&r))
	require.Contains(t, whyNotStop(c, 1), "store 2 has not caught up (1 region")
	c.Term.Cluster.Forget(r.ID())
	require.Equal(t, "no region is known for some keys", whyNotStop(c, 1))

	for want, spoil := range map[string]func(*schedsim.Cluster, *schedsim.Store){
		"does not report":   func(c *schedsim.Cluster, _ *schedsim.Store) { c.Kill(2) },
		"has not caught up": func(_ *schedsim.Cluster, s *schedsim.Store) { s.Self.CatchingUp = true },
		"is stopping":       func(_ *schedsim.Cluster, s *schedsim.Store) { s.Stats.IsStopping = true },
		"is full":           func(_ *schedsim.Cluster, s *schedsim.Store) { s.Stats.Capacity = 1 },
	} {
		c := threeStores()
		spoil(c, c.Store(2))
		c.Run(25*time.Second, nil)
		require.Contains(t, whyNotStop(c, 1), "store 2 "+want)
		require.Empty(t, whyNotStop(c, 2), "the faulty store itself can stop")
	}
}

func TestAnEmptyStoreReplacesItsPredecessor(t *testing.T) {
	c := threeStores()
	c.Kill(3)
	c.JoinAt(4, 3)
	c.Fall() // the next leader knows it too
	require.Contains(t, leader{c}.Health().Findings[1].Do, "the replicas of store 3 are being rebuilt")
	require.Contains(t, c.Term.CatchUp(4).Missing, "store 3 had this address before, and 10 of its replicas")
	require.Contains(t, whyNotStop(c, 1), "store 3 was replaced")
	require.True(t, c.Run(2*time.Minute, func() bool { return c.Term.CatchUp(4).Missing == "" }))
	tally := c.Term.Cluster.Tally(4)
	require.Equal(t, []int{10, 0, 0}, []int{tally.Regions, tally.Learners, tally.Pending})
	c.Store(4).Self.CatchingUp = false
	c.Run(time.Minute, nil)
	require.Empty(t, whyNotStop(c, 1))
	require.Equal(t, cluster.Tombstone, stateOf(c, 3))
	require.Equal(t, api.Well, leader{c}.Health().Level)
}

func TestAReplacedStoreCanComeBackWithItsVolume(t *testing.T) {
	c := threeStores()
	c.Kill(2)
	c.Kill(3)
	for _, r := range c.Regions() {
		r.Leader = 0
	}
	c.JoinAt(4, 3)
	c.Run(time.Hour, nil)
	require.NotEmpty(t, c.Term.CatchUp(4).Missing, "without a majority nothing is rebuilt, however long it takes")
	require.Equal(t, cluster.Down, stateOf(c, 3))
	c.Kill(4)
	c.JoinAt(3, 4)
	c.Revive(2)
	c.Run(2*time.Minute, nil)
	require.Equal(t, cluster.Up, stateOf(c, 3))
	require.Empty(t, c.Term.CatchUp(3).Missing)
	require.Equal(t, cluster.Tombstone, stateOf(c, 4))
}

func TestAStoreWithDataReplacesNoOther(t *testing.T) {
	c := threeStores()
	c.Kill(2)
	c.Kill(3)
	c.JoinAt(2, 3)
	c.Run(time.Minute, nil)
	require.Equal(t, cluster.Disconnected, stateOf(c, 3))
}

func TestANewStoreWaitsOnlyForReplicasThatRegionsNeed(t *testing.T) {
	join := func(c *schedsim.Cluster, id uint64) {
		c.Join(id, nil)
		c.Store(id).Self.CatchingUp = true
		c.Term.Cluster.DescribeStore(id, c.Store(id).Self)
	}
	c := schedsim.New(schedsim.Config{}, 1)
	c.Run(time.Second, nil)
	join(c, 2)
	require.Contains(t, c.Term.CatchUp(2).Missing, "0 of 1 have one")
	require.True(t, c.Run(time.Minute, func() bool { return c.Term.CatchUp(2).Missing == "" }))

	c = threeStores()
	join(c, 4)
	require.False(t, c.Run(time.Minute, func() bool { return c.Term.CatchUp(4).Missing != "" }))
	require.Positive(t, c.Term.Cluster.Tally(4).Regions)
}
