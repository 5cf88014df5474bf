package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/test/testkit/testkeys"
)

// Check returns the error with which the start would fail because of the data directory, and does not change
// the directory.
func TestCheckFindsWhatTheStartRefuses(t *testing.T) {
	cfg := config.Default()
	cfg.Storage.DataDir = filepath.Join(t.TempDir(), "store")
	require.NoError(t, Check(cfg))
	require.NoDirExists(t, cfg.Storage.DataDir)

	cfg.Storage.Engine = config.EngineBadger
	require.ErrorContains(t, Check(cfg), "which this program does not have")
	require.NoError(t, keepEngine(cfg.Storage.DataDir, config.EngineBadger, zap.NewNop()))
	cfg.Storage.Engine = config.EnginePebble
	require.ErrorContains(t, Check(cfg), "set storage.engine = \"badger\"")

	cfg.Storage.DataDir = t.TempDir()
	record := registration.Record{ClusterID: 1, StoreID: 2, Stores: []*metapb.Store{{Id: 2, Address: "a:1"}}}
	saved, err := json.Marshal(record)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(cfg.Storage.DataDir, recordFile), saved, 0o600))
	require.NoError(t, Check(cfg))
	cfg.Storage.EnableTTL = true
	require.ErrorContains(t, Check(cfg), "set storage.enable-ttl = false")
	cfg.Storage.EnableTTL = false

	require.NoError(t, os.WriteFile(filepath.Join(cfg.Storage.DataDir, settingsFile),
		[]byte("[coprocessor]\nregion-split-size = \"90MB\"\n"), 0o600))
	require.NoError(t, Check(cfg))
	cfg.Coprocessor.RegionMaxSize = 80 * config.MiB
	cfg.Coprocessor.RegionSplitSize = 60 * config.MiB
	require.NoError(t, cfg.Validate())
	require.ErrorContains(t, Check(cfg), settingsFile+" has the settings that were changed")
}

func TestARunningStoreChecksItsKeys(t *testing.T) {
	cfg := config.Default()
	cfg.Storage.DataDir, cfg.Security.Encryption = t.TempDir(), testkeys.Config(t, "a", "")
	n, err := newNode(cfg, zap.NewNop(), nil)
	require.NoError(t, err)
	require.NoError(t, keepEngine(cfg.Storage.DataDir, config.EnginePebble, zap.NewNop()))
	require.NoError(t, n.engines.unlock(t.Context(), encryption.NewPolicy(cfg.Security.Encryption)))
	require.NoError(t, n.engines.applyEncryption())
	require.NoError(t, CheckNextStart(t.Context(), n, cfg))

	require.NoError(t, os.Rename(testkeys.File(t, "b"), cfg.Security.Encryption.MasterKey.Path))
	require.ErrorContains(t, CheckNextStart(t.Context(), n, cfg), "needs the master key")
	cfg.Security.Encryption = testkeys.Config(t, "b", "a")
	require.NoError(t, CheckNextStart(t.Context(), n, cfg), "a rotation is prepared")
	require.NoError(t, os.Remove(filepath.Join(cfg.Storage.DataDir, encryption.FileName)))
	require.ErrorContains(t, CheckNextStart(t.Context(), n, cfg), "data keys are missing")
	ReportNextStart(n, "no keys")
	require.Equal(t, "no keys", n.safeguards().StartProblem)
}
