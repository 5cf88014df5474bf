//go:build e2e

package ctl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/shoaltest"
)

func TestADeletionNamesStoresThatCannotErase(t *testing.T) {
	open := func(string, int64, *config.Config, *zap.Logger, func(error)) (engine.Engine, func() uint64, error) {
		return memdb.New(), func() uint64 { return 0 }, nil
	}
	pd := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config, o.NodeOptions = config.NewTestConfig(), []node.Option{node.WithEngine(config.EngineBadger, open)}
		o.Config.Storage.Engine = config.EngineBadger
	}).PD()
	var out strings.Builder
	for _, line := range []string{"create shop", "disable shop", "delete shop --confirm shop --no-wait"} {
		cmd := Command()
		cmd.SetOut(&out)
		cmd.SetErr(&out)
		cmd.SetArgs(append([]string{"--pd", pd, "keyspace"}, strings.Fields(line)...))
		require.NoError(t, cmd.Execute())
	}
	require.Regexp(t, `store \d+ deletes the keys, but its engine cannot erase them`, out.String())
}
