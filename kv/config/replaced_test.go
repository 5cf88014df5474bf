package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// A store starts with the configuration of the TiKV store that it replaces. Keys that both have take effect.
func TestFileOfTiKV(t *testing.T) {
	c := Default()
	require.NoError(t, c.Load(filepath.Join("testdata", "tikv.toml")))
	require.NoError(t, c.Validate())
	require.Equal(t, EnginePebble, c.Storage.Engine)
	require.Equal(t, 200*MiB, c.Server.SnapIOMaxBytesPerSec)
	require.EqualValues(t, 80000, c.Raftstore.RaftLogGcCountLimit)
	require.Equal(t, 20*MiB, c.Split.ByteThreshold)

	warning := c.WithoutEffect()
	for _, key := range []string{
		"rocksdb,", "readpool,", "server.grpc-concurrency,", "storage.flow-control,", "storage.engine",
		"storage.block-cache.shared,", "memory-usage-high-water,",
	} {
		require.Contains(t, warning, " "+key)
	}
	require.NotContains(t, warning, "rocksdb.", "a table is named as a whole")
	for _, empty := range []string{"coprocessor-v2", "causal-ts"} {
		require.NotContains(t, warning, empty, "it sets nothing")
	}
}

func TestOnlyListedKeysAreWithoutEffect(t *testing.T) {
	for text, want := range map[string]string{
		"[server]\ngrpc-concurency = 4":                            "unknown keys: server.grpc-concurency",
		"[rocksdb]\na = 1\n[raftstore]\nprevot = true":             "unknown keys: raftstore.prevot (did you mean raftstore.prevote?)",
		"[rocksbd]\nmax-open-files = 1":                            "unknown keys: rocksbd",
		"[security.encryption]\nmaster-key = { a = \"b\"}":         "",
		"[security.encryption]\nenable-file-dictionary-log = true": "",
		"[security.encryption]\nmethod = \"aes256-ctr\"": "unknown keys: security.encryption.method " +
			"(did you mean security.encryption?)",
	} {
		err := Default().Decode(text)
		if want == "" {
			require.NoError(t, err, text)
		} else {
			require.EqualError(t, err, want, text)
		}
	}
	file := filepath.Join(t.TempDir(), "plain.toml")
	require.NoError(t, os.WriteFile(file, []byte("[server]\nmax-scan-rows = 5"), 0o600))
	c := Default()
	require.NoError(t, c.Load(file))
	require.Empty(t, c.WithoutEffect())
}

// A key that this program has must not be in a list, because the list would hide it in the documentation of
// what has no effect.
func TestListsNameOnlyOthersKeys(t *testing.T) {
	items, err := Items(Default())
	require.NoError(t, err)
	names := OnlyTiKV.names()
	require.Greater(t, len(names), 200)
	for _, item := range items {
		require.False(t, names[item.Key], item.Key)
	}
}
