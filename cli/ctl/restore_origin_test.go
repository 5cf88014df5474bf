//go:build e2e

package ctl

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
)

// A backup may begin as soon as a restore's mark is gone, and its log must not be too old for the cluster.
// The scheduler notes that moment for leases.
func TestTheHistoryOfARestoredClusterBeginsBeforeItsFirstBackup(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backup")
	newCluster(t)
	ctl(t, "kv", "put", "--txn", "a", "1")
	backUp(t, dir)
	c, err := client.New(client.Options{PD: newCluster(t)})
	require.NoError(t, err)
	defer c.Close()
	ctl(t, "restore", dir)

	leases, err := c.API().UseLeases(t.Context(), "")
	require.NoError(t, err)
	state, err := c.API().Gateway(t.Context())
	require.NoError(t, err)
	require.Positive(t, state.Since[""])
	require.Less(t, state.Since[""], leases.Restored)
}
