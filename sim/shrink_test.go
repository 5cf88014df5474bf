package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A run that does not fail is not reduced, and the budget limits the number of runs.
func TestShrinkKnowsItsLimits(t *testing.T) {
	cfg := Default(3)
	cfg.Duration, cfg.Clients = 5*time.Second, 2
	cfg.Faults = map[string]float64{"loss": 3, "stall": 3}
	steps := Plan(cfg)
	runs := 0
	never := &Shrinking{Budget: 10, Fails: func(Result) bool { runs++; return false }}
	same, kept := never.Shrink(cfg, steps)
	require.Equal(t, cfg, same)
	require.Equal(t, steps, kept)
	require.Equal(t, 1, runs)

	runs = 0
	always := &Shrinking{Budget: 3, Fails: func(Result) bool { runs++; return true }}
	_, kept = always.Shrink(cfg, steps)
	require.Less(t, len(kept), len(steps))
	require.Equal(t, 3, runs)
}
