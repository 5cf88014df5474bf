//go:build e2e

package ctl

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Watchers do not get the rows of leases unless they ask, and the log must ask.
func TestTheLogOfABackupHasTTLs(t *testing.T) {
	client, dir := openBank(t, newCluster(t)).client, filepath.Join(t.TempDir(), "backup")
	ctl(t, "kv", "put", "--txn", "saved", "1")
	ctl(t, "backup", dir)
	ctl(t, "kv", "put", "session", "1", "--ttl", "3h")
	follow(t, dir, now(t, client))
	newCluster(t)
	ctl(t, "restore", dir, "--until", "latest")
	require.Regexp(t, "^(2h|3h)", ctl(t, "kv", "ttl", "session"))
}
