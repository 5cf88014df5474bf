//go:build e2e

package keyspaces

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// TestOnProcesses runs the scenarios with real processes. They share one binary, because its build is slow.
func TestOnProcesses(t *testing.T) {
	bin := process.Binary(t)
	t.Run("OneCluster", func(t *testing.T) { onOneCluster(t, bin) })
	t.Run("WhichClientsAreServed", func(t *testing.T) { whichClientsAreServed(t, bin) })
	t.Run("InPlaceWithCrashes", func(t *testing.T) { inPlaceWithCrashes(t, bin) })
}

// onOneCluster runs the scenarios that can share a cluster. The first one needs an empty keyspace DEFAULT,
// and the neighbours must be the first created keyspaces.
func onOneCluster(t *testing.T, bin string) {
	c := process.StartCluster(t, bin, 3, quickHeartbeats(t)...)
	t.Run("ThreeClients", func(t *testing.T) { threeClientsShareACluster(t, c) })
	t.Run("TTL", func(t *testing.T) { ttlOfSingleValues(t, c) })
	t.Run("Neighbours", func(t *testing.T) { neighbours(t, c) })
	t.Run("GC", func(t *testing.T) { gcOfOneKeyspace(t, c) })
	t.Run("PackageShoal", func(t *testing.T) { packageShoalStaysInItsKeyspace(t, c) })
}

// quickHeartbeats returns the flags of stores that learn of the scheduler's changes soon.
func quickHeartbeats(t *testing.T) []string {
	file := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(file, []byte("[raftstore]\npd-store-heartbeat-tick-interval = \"200ms\"\n"), 0o600))
	return []string{"--config", file}
}
