package schedule_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// P7: the costs of the regions follow such a load at different times.
func TestAnEvenLoadThatComesAndGoesMovesNothing(t *testing.T) {
	all := make([]int, 36)
	for i := range all {
		all[i] = i
	}
	for seed := range uint64(5) {
		c := spread(schedsim.Config{Seed: seed, Schedule: schedule.DefaultConfig(), Cores: 1}, 9, len(all))
		c.Run(time.Minute, nil)
		before := succeeded(c)
		for _, pause := range []time.Duration{33 * time.Second, 47 * time.Second, 2 * time.Minute} {
			c.SetDemand(demand(1, 200, 200, all...))
			c.Run(time.Minute, nil)
			c.SetDemand(nil)
			c.Run(pause, nil)
		}
		require.Equal(t, before, succeeded(c), "%v", c.Term.Schedule.Operators().History(3))
	}
}
