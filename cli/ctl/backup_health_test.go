//go:build e2e

package ctl

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/services/backup"
)

func TestTheServiceNoticesThatItHasNoBackup(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	ctl(t, "kv", "put", "a", "1", "--txn")
	said, stop := serve(t, pd, place,
		backup.Schedule{Every: oneDay, Log: true, MaxLag: oneDay, LookEvery: time.Millisecond})
	said.await(t, " is good", 1)
	manifests, err := filepath.Glob(filepath.Join(place, "*", backup.ManifestName))
	require.NoError(t, err)
	require.NoError(t, os.Rename(filepath.Dir(manifests[0]), filepath.Join(t.TempDir(), "gone")))
	said.await(t, "can no longer be restored", 1)
	said.await(t, " is good", 2)
	stop()
	ctl(t, "restore", place, "--check")
	require.NotContains(t, ctl(t, "health"), "can no longer")

	cmd := Command()
	cmd.SetErr(io.Discard)
	cmd.SetOut(io.Discard)
	cmd.SetArgs([]string{"backup", t.TempDir(), "--every", "1d", "--crypter.key-file", filepath.Join(place, "missing")})
	require.Error(t, cmd.Execute())
	require.Contains(t, ctl(t, "health"), "refuses to start: --crypter.key-file")
}
