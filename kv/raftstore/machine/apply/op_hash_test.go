package apply

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
)

// A periodic check may be applied between the order to hash in parts and its entry. Without the parts, the
// report of a difference would name the whole region.
func TestOnlyTheOrderedHashHasParts(t *testing.T) {
	b := newMergeBench(t)
	b.task(Work{RegionID: 1, PeerID: 11, HashParts: b.index[1] + 2})
	for _, want := range []bool{false, true, false} {
		require.NoError(t, b.apply(1, entry.ComputeHash, nil))
		require.Equal(t, want, b.last.Hash.Parts)
	}
}
