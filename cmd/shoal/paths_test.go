package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// No command takes a URL for a relative path.
func TestURLsAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, args := range []string{
		"ctl backup --new-key URL", "ctl restore dir --crypter.key-file URL",
		"ctl kv export URL", "ctl kv import URL", "ctl debug zip URL", "ctl recover plan URL", "store --data-dir URL",
		"scheduler --data-dir URL", "spool --data-dir URL", "playground --data-dir URL", "store --log-file URL",
	} {
		_, err := run(strings.Fields(strings.Replace(args, "URL", "s3://bucket/x?secret-access-key=hidden", 1))...)
		require.ErrorContains(t, err, "s3://… is a URL", args)
		require.NotContains(t, err.Error(), "hidden")
	}
	for _, args := range []string{
		"ctl backup URL", "ctl backup --log URL", "ctl backup dir --since URL", "ctl restore URL", "ctl restore a URL --check",
	} {
		_, err := run(strings.Fields(strings.Replace(args, "URL", "gs://bucket/x?key=hidden", 1))...)
		require.ErrorContains(t, err, "gs://… is no place for a backup", args)
		require.NotContains(t, err.Error(), "hidden")
	}
	created, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, created)
}
