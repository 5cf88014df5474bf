package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

// T15: clusters change their kind of data under faults, and never serve one kind beside the keys of another.
func TestClustersChangeTheirKindOfData(t *testing.T) {
	changes := 0
	for seed := range size.Pick[uint64](2, 60) {
		cfg := Draw(seed + 1)
		cfg.SetChangesKind()
		r := Run(cfg, nil)
		require.NoError(t, r.Err())
		changes += r.Counts.KindChanges
	}
	t.Logf("%d changes", changes)
	require.Positive(t, changes)
}
