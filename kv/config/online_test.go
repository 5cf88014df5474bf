package config

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestChangesAreCheckedAsAWhole(t *testing.T) {
	c := Default()
	next, err := c.With(Changes{
		"raftstore.raft-log-gc-count-limit": "1000", "coprocessor.region-max-size": "200MB",
		"coprocessor.region-split-size": "150MiB", // more than the former region-max-size
		"split.enabled":                 "true", "raftstore.snap-gc-timeout": "2h", "log.level": "debug",
		"coprocessor.batch-split-limit": "3",
	})
	require.NoError(t, err)
	require.EqualValues(t, 1000, next.Raftstore.RaftLogGcCountLimit)
	require.Equal(t, 200*MiB, next.Coprocessor.RegionMaxSize)
	require.Equal(t, 150*MiB, next.Coprocessor.RegionSplitSize)
	require.Equal(t, 3, next.Coprocessor.BatchSplitLimit)
	require.True(t, next.Split.Enabled)
	require.Equal(t, 2*time.Hour, next.Raftstore.SnapGCTimeout.Duration)
	require.Equal(t, "debug", next.Log.Level)
	require.Equal(t, Default(), c)

	for _, test := range []struct {
		key, value, want string
	}{
		{"raftstore.raft-log-gc-cout-limit", "1", "unknown keys: raftstore.raft-log-gc-cout-limit (did you mean raftstore.raft-log-gc-count-limit?)"},
		{"raftstore", "1", "unknown keys: raftstore"},
		{"raftstore.queues", "1", "unknown keys: raftstore.queues"},
		{"", "1", "unknown keys: "},
		{"server.addr", "a:1", "server.addr cannot be changed while the store runs: set it in the configuration file"},
		{"raftstore.raft-log-gc-count-limit", "many", `raftstore.raft-log-gc-count-limit: "many" is not a whole number`},
		{"raftstore.raft-log-gc-count-limit", "-1", `"-1" is not a whole number of 0 or more`},
		{"raftstore.raft-log-gc-count-limit", "5000000000", "raftstore.raft-log-gc-count-limit is 5000000000; it must be between 1 and"},
		{"raftstore.raft-log-gc-count-limit", "400", "raftstore.raft-log-gc-threshold is 500; it must be between 1 and 400"},
		{"coprocessor.batch-split-limit", "1.5", `coprocessor.batch-split-limit: "1.5" is not a whole number`},
		{"coprocessor.region-max-size", "big", `coprocessor.region-max-size: "big" is not a size`},
		{"raftstore.snap-gc-timeout", "5", `raftstore.snap-gc-timeout: "5" is not a duration`},
		{"split.enabled", "yes", `split.enabled: "yes" is neither true nor false`},
		{"log.level", "loud", `log.level: level "loud" is none of`},
	} {
		_, err := c.With(Changes{test.key: test.value, "split.qps-threshold": "7"})
		require.ErrorContains(t, err, test.want)
	}
	require.Equal(t, Default(), c)
	_, err = c.With(Changes{"split.enabled": "1", "server.addr": "a:1"})
	require.ErrorContains(t, err, "split.enabled")
	require.ErrorContains(t, err, "server.addr", "all problems are told at once")
}

func TestOnlineKeysExist(t *testing.T) {
	values := map[string]bool{}
	items, err := Items(Default())
	require.NoError(t, err)
	for _, item := range items {
		values[item.Key] = true
		require.True(t, fieldOf(reflect.ValueOf(Default()).Elem(), item.Key).IsValid(), item.Key)
	}
	for _, key := range OnlineKeys() {
		require.True(t, values[key], key)
	}
}

func TestChangesAreKept(t *testing.T) {
	file := filepath.Join(t.TempDir(), "changes")
	changes, err := ReadChanges(file)
	require.NoError(t, err)
	require.Empty(t, changes)

	changes = Changes{}
	for _, key := range OnlineKeys() {
		changes[key] = ""
	}
	require.NoError(t, WriteChanges(file, Default(), changes))
	changes, err = ReadChanges(file)
	require.NoError(t, err)
	require.Len(t, changes, len(OnlineKeys()))
	again, err := Default().With(changes)
	require.NoError(t, err)
	different, err := Differences(again, Default())
	require.NoError(t, err)
	require.Empty(t, different)

	require.NoError(t, os.WriteFile(file, []byte("[raftstore\n"), 0o600))
	_, err = ReadChanges(file)
	require.Error(t, err)
}

func TestSplitsThatWereTurnedOffStayOff(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, "split.enabled = true": true, "split.enabled = false": false,
		"[split]\nenabled = false\nwhen-short-of-cpu = true": true,
	} {
		c := Default()
		require.NoError(t, c.Decode(text))
		require.Equal(t, want, c.Split.WhenShortOfCPU, text)
	}
	c, err := Default().With(Changes{"split.enabled": "false"})
	require.NoError(t, err)
	require.False(t, c.Split.WhenShortOfCPU)
}
