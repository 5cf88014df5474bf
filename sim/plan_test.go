package sim

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A plan depends only on its configuration, and the steps of one nemesis do not depend on the others.
func TestPlan(t *testing.T) {
	cfg := Default(4)
	cfg.Faults = map[string]float64{"kill": 1, "loss": 1}
	both := Plan(cfg)
	require.Equal(t, both, Plan(cfg))
	cfg.Faults = map[string]float64{"kill": 1}
	var kills []Step
	for i, s := range both {
		if i > 0 {
			require.LessOrEqual(t, both[i-1].At, s.At)
		}
		require.Less(t, s.At, cfg.Duration)
		if s.Do == "kill" {
			kills = append(kills, s)
		}
	}
	require.Less(t, len(kills), len(both))
	require.Equal(t, kills, Plan(cfg))
}
