package schedule_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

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
