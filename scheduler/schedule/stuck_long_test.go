//go:build sim

package schedule_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// If there is no other store, a stuck peer remains: removing and adding it again would not help. It gets its
// data when the store works again.
func TestStuckPeerWaitsWhereNoOtherStoreIsFree(t *testing.T) {
	c := refusing(4, 2, 3, 4)
	c.Run(2*time.Hour, nil)
	require.NotEmpty(t, short(c, 3))
	for _, r := range c.Regions() {
		require.LessOrEqual(t, len(r.Meta.Peers), 4)
		if len(r.Meta.Peers) == 4 {
			e := c.Term.Schedule.ExplainRegion(c.Term.Cluster.Region(r.Meta.Id), c.Now())
			said(t, e.Findings, api.Risk, "does not receive a snapshot", "look at the log of store")
		}
	}
	require.LessOrEqual(t, c.Orders["add"], 12, "no peer is added again and again")
	for id := uint64(2); id <= 4; id++ {
		c.Store(id).RefusesSnapshots = false
	}
	require.True(t, c.Run(10*time.Minute, func() bool { return lacking(c, 3) == "" }), lacking(c, 3))
}

// While no store receives snapshots, a region slowly tries one store at a time and leaves no extra peers
// behind. The first store that works again completes the region.
func TestStoresThatRefuseSnapshotsAreTriedInTurns(t *testing.T) {
	c := refusing(6, 2, 3, 4, 5, 6)
	c.Run(3*time.Hour, nil)
	for _, r := range c.Regions() {
		require.LessOrEqual(t, len(r.Meta.Peers), 4)
	}
	require.LessOrEqual(t, c.Orders["add"], 12*3*3,
		"of the three stores that a region can try, each is left alone for half an hour")
	for id := uint64(4); id <= 6; id++ { // for each region, one of them is free
		c.Store(id).RefusesSnapshots = false
	}
	require.True(t, c.Run(time.Hour, func() bool { return short(c, 3) == "" }), short(c, 3))
}
