package sim

import (
	"math"
	"slices"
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

// The sizes of wrong clocks, pauses and delays lie on both sides of the product's tolerances.
func TestErrorsHaveEveryOrderOfMagnitude(t *testing.T) {
	amount := func(s Step) float64 { return math.Abs(s.Amount) }
	length := func(s Step) float64 { return s.For.Seconds() }
	for name, c := range map[string]struct {
		seconds func(Step) float64
		reaches float64
	}{
		"calendar": {amount, 10_000}, "ahead": {amount, 10_000}, "late": {amount, 1}, "distance": {amount, 1},
		"suspend": {length, 10}, "clog": {length, 10}, "stall": {length, 1},
	} {
		cfg := Default(1)
		cfg.Faults = map[string]float64{name: 200}
		steps := Plan(cfg)
		for from := 0.001; from <= c.reaches*1.1; from *= 10 {
			within := func(s Step) bool { return from <= c.seconds(s) && c.seconds(s) < 10*from }
			require.True(t, slices.ContainsFunc(steps, within), "%s of about %g s", name, from)
		}
	}
}
