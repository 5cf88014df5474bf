package node

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/disk_usage"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
)

// The scheduler moves the leaders of a store that has no space available. A store that still rejects writes
// reports none, although some is free again.
func TestAStoreThatRejectsWritesReportsNoSpace(t *testing.T) {
	cfg := config.NewTestConfig()
	cfg.Storage.DataDir = t.TempDir()
	n, err := newNode(cfg, zap.NewNop(), nil)
	require.NoError(t, err)
	var stats pdpb.StoreStats
	n.space.addStats(&stats)
	require.Positive(t, stats.Available)

	n.space.usage.Store(int32(disk_usage.DiskUsage_AlmostFull))
	n.space.addStats(&stats)
	require.Positive(t, stats.Capacity)
	require.Zero(t, stats.Available)
}
