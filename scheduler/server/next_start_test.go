package server_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

func TestTheMasterKeyOfARunningSchedulerIsChecked(t *testing.T) {
	cfg := schedulertest.Config(t)
	cfg.Encryption = testkeys.Config(t, "a", "")
	s := schedulertest.Start(t, cfg)
	require.NoError(t, os.Rename(testkeys.File(t, "b"), cfg.Encryption.MasterKey.Path))
	require.Eventually(t, func() bool { return s.CheckNextStart(t.Context(), cfg) != nil }, time.Minute,
		50*time.Millisecond)
	require.ErrorContains(t, server.Check(cfg), "needs the master key")

	cfg.Encryption = testkeys.Config(t, "b", "a")
	require.NoError(t, s.CheckNextStart(t.Context(), cfg))
	err := server.Check(cfg)
	require.ErrorIs(t, err, files.ErrNotChecked)
	require.NotContains(t, err.Error(), "master key")
}
