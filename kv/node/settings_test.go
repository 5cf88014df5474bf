package node

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/shoal-kv/shoal/kv/config"
)

// The keys that the documentation marks as changeable while the store runs are exactly those that change the
// settings of a running store's parts.
func TestOnlineKeysHaveAnEffect(t *testing.T) {
	items, err := config.Items(config.Default())
	require.NoError(t, err)
	for _, item := range items {
		changed := config.Default()
		before := fmt.Sprint(item.Value)
		for _, value := range []string{`"7MiB"`, `"7s"`, "7", "true", "false", `"debug"`, `["a:1"]`, `{ a = "b" }`, `"on"`} {
			next := config.Default()
			if next.Decode(item.Key+" = "+value) != nil {
				continue
			}
			now, err := config.Differences(next, config.Default())
			require.NoError(t, err)
			if now != "" {
				changed = next
				break
			}
		}
		different, err := config.Differences(changed, config.Default())
		require.NoError(t, err)
		require.NotEmpty(t, different, "%s stays %s", item.Key, before)
		if item.Key == "raftstore.raft-base-tick-interval" {
			continue // the unit of other settings
		}
		require.Equal(t, config.Online(item.Key), runningOf(changed) != runningOf(config.Default()), item.Key)
	}
}

func settingsNode(t *testing.T, given *config.Config) *Node {
	n := &Node{logger: zap.NewNop()}
	require.NoError(t, n.loadSettings(given))
	return n
}

func text(s string) *string { return &s }

// Settings that no part of the store has to apply can be changed, too. Changes are saved, and can be undone.
func TestChangesOutlastTheStore(t *testing.T) {
	given := config.Default()
	given.Storage.DataDir, given.MemoryUsageLimit = t.TempDir(), config.GiB
	n := settingsNode(t, given)
	require.NoError(t, n.changeConfig(map[string]*string{"raftstore.capacity": text("5GB")}))
	require.Equal(t, 5*config.GiB, n.config().Raftstore.Capacity)
	require.Zero(t, given.Raftstore.Capacity)

	// If one of several keys is invalid, nothing changes, neither now nor after a restart.
	require.ErrorContains(t, n.changeConfig(map[string]*string{
		"raftstore.capacity": text("6GB"), "raftstore.snap-gc-timeout": text("1s"),
	}), "raftstore.snap-gc-timeout is 1s; it must be between 1m0s and")
	require.ErrorContains(t, n.changeConfig(map[string]*string{"raftstore.capacity": nil, "storage.engine": nil}),
		"storage.engine cannot be changed")
	require.Equal(t, 5*config.GiB, n.config().Raftstore.Capacity)

	n = settingsNode(t, given)
	require.Equal(t, 5*config.GiB, n.config().Raftstore.Capacity)
	require.NoError(t, n.changeConfig(map[string]*string{"raftstore.capacity": nil}))
	require.Zero(t, n.config().Raftstore.Capacity)
	require.Zero(t, settingsNode(t, given).config().Raftstore.Capacity)

	// A running store shows the queue sizes that it uses, although the next start divides the memory again.
	queue := n.config().Raftstore.Queues.ProposalSize
	require.NoError(t, n.changeConfig(map[string]*string{"storage.block-cache.capacity": text("900MB")}))
	require.Equal(t, 900*config.MiB, n.config().Storage.BlockCache.Capacity)
	require.Equal(t, queue, n.config().Raftstore.Queues.ProposalSize)
	require.Less(t, settingsNode(t, given).config().Raftstore.Queues.ProposalSize, queue)

	n.settings.end()
	require.ErrorContains(t, n.changeConfig(map[string]*string{"raftstore.capacity": nil}), "the store is stopping")
}

// A running store applies the changes in its configuration file. Settings that were changed while it ran
// precede them.
func TestReloadTakesOverTheFile(t *testing.T) {
	given := config.Default()
	given.Storage.DataDir = t.TempDir()
	core, lines := observer.New(zap.WarnLevel)
	n := &Node{logger: zap.New(core)}
	require.NoError(t, n.loadSettings(given))
	require.NoError(t, n.changeConfig(map[string]*string{"raftstore.capacity": text("5GB")}))

	read := *given
	read.Raftstore.Capacity, read.Log.Level, read.Server.Addr = config.GiB, "debug", "127.0.0.1:9"
	require.NoError(t, n.Reload(&read))
	require.Equal(t, "debug", n.config().Log.Level)
	require.Equal(t, 5*config.GiB, n.config().Raftstore.Capacity)
	require.Equal(t, given.Server.Addr, n.config().Server.Addr)
	require.Equal(t, 1, lines.Len())
	require.Contains(t, lines.All()[0].ContextMap()["settings"], "server.addr=127.0.0.1:9")
	require.NoError(t, n.changeConfig(map[string]*string{"raftstore.capacity": nil}))
	require.Equal(t, config.GiB, n.config().Raftstore.Capacity, "what the file says now")

	read.Raftstore.SnapGCTimeout.Duration = 1
	require.ErrorContains(t, n.Reload(&read), "no setting is changed")
	n.settings.end()
	require.ErrorContains(t, n.Reload(given), "the store is stopping")
}

func TestResizedMemoryChangesTheCacheAndTheLimits(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	given := config.Default()
	given.Storage.DataDir, given.MemoryUsageLimit = t.TempDir(), 24*config.GiB
	n := settingsNode(t, given)
	n.memory = newMemoryGuard(n.config())
	require.NoError(t, n.ResizeMemory(3*config.GiB))
	require.Equal(t, config.GiB, n.config().Storage.BlockCache.Capacity)
	require.EqualValues(t, 3*config.GiB, debug.SetMemoryLimit(-1))
	require.Less(t, n.memory.limit.Load(), uint64(3*config.GiB))
}

func TestUsableCoresAreAFraction(t *testing.T) {
	cores, capped := usableCores(fstest.MapFS{
		"proc/self/cgroup": {Data: []byte("0::/\n")}, "sys/fs/cgroup/cpu.max": {Data: []byte("50000 100000\n")},
	}, 2)
	require.True(t, capped)
	require.InDelta(t, 0.5, cores, 0)
}

func TestWhatCannotBeKeptIsNotChanged(t *testing.T) {
	given := config.Default()
	given.Storage.DataDir = filepath.Join(t.TempDir(), "not", "there")
	n := settingsNode(t, given)
	require.ErrorContains(t, n.changeConfig(map[string]*string{"raftstore.capacity": text("5GB")}), "nothing is changed")
	require.Zero(t, n.config().Raftstore.Capacity)
}

// A configuration file may have changed so that a kept setting does not fit it.
func TestSettingsThatDoNotFitAreNamed(t *testing.T) {
	given := config.Default()
	given.Storage.DataDir = t.TempDir()
	file := filepath.Join(given.Storage.DataDir, settingsFile)
	for content, want := range map[string]string{
		"[coprocessor]\nregion-split-size = \"1GB\"\n": "coprocessor.region-split-size is 1GiB; it must be between",
		"[server\n": "toml: line",
	} {
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		n := &Node{logger: zap.NewNop()}
		err := n.loadSettings(given)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, file+" has the settings that were changed")
	}

	// Another build may have other keys.
	require.NoError(t, os.WriteFile(file, []byte("later.key = 1\nserver.addr = \"a:1\"\nsplit.enabled = true\n"), 0o600))
	now := settingsNode(t, given).config()
	require.True(t, now.Split.Enabled)
	require.Equal(t, given.Server.Addr, now.Server.Addr)
}
