//go:build e2e

package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/services/backup"
)

func TestTheServiceNoticesThatItHasNoBackup(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	ctl(t, "kv", "put", "a", "1", "--txn")
	said, stop := serve(t, pd, place,
		backup.Schedule{Every: 24 * time.Hour, Log: true, MaxLag: 24 * time.Hour, LookEvery: time.Millisecond})
	said.await(t, " is good", 1)
	manifests, err := filepath.Glob(filepath.Join(place, "*", backup.ManifestName))
	require.NoError(t, err)
	require.NoError(t, os.Rename(filepath.Dir(manifests[0]), filepath.Join(t.TempDir(), "gone")))
	said.await(t, "can no longer be restored", 1)
	said.await(t, " is good", 2)
	stop()
	manifests, err = filepath.Glob(filepath.Join(place, "*", backup.ManifestName))
	require.NoError(t, err)
	require.Len(t, manifests, 1)
	ctl(t, "restore", filepath.Dir(manifests[0]), "--check")

	_, err = runWith("", "backup", t.TempDir(), "--every", "1d", "--crypter.key-file", filepath.Join(place, "missing"))
	require.ErrorContains(t, err, "--crypter.key-file")
	eventually(t, "the health has the refusal, and no longer the loss", func() bool {
		health := ctl(t, "health")
		return strings.Contains(health, "refuses to start: --crypter.key-file") && !strings.Contains(health, "can no longer")
	})
}
