//go:build sim

package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// A watcher misses nothing while its feeds are left on followers that are behind, beside the seed's other
// faults.
func TestWatcherWithLateFollowers(t *testing.T) {
	t.Parallel()
	extraTicks := 0
	for seed := uint64(1); seed <= size.Pick[uint64](3, 200); seed++ {
		cfg := Draw(seed)
		cfg.SetTxn(true)
		cfg.Watched, cfg.Faults["late"], cfg.Faults["transfer"] = true, 3, 3
		r := Run(cfg, nil)
		require.NoError(t, r.Err(), "seed %d", seed)
		extraTicks += r.Counts.ExtraTicks
	}
	require.Positive(t, extraTicks, "the watcher demands its timestamps")
}
