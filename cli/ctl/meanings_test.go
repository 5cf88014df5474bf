package ctl

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

// TestEveryKeyHasAMeaning checks that the explained keys are exactly those of the configuration.
func TestEveryKeyHasAMeaning(t *testing.T) {
	names := append(schedule.DefaultConfig().Names(), "enable-placement-rules", "enable-placement-rules-cache")
	for _, name := range names {
		require.NotEmpty(t, configMeanings()[name].meaning, name)
		require.NotEmpty(t, configMeanings()[name].allowed, name)
	}
	require.Len(t, configMeanings(), len(names))
	for _, name := range api.Balancers() {
		require.NotEmpty(t, balancerMeanings()[name], name)
	}
	require.Len(t, balancerMeanings(), len(api.Balancers()))
}
