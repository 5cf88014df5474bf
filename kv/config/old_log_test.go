package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOldKeysOfTheLog(t *testing.T) {
	c := Default()
	require.NoError(t, c.Decode("log-level = 'trace'\nlog-file = 'tikv.log'\nlog-format = 'json'"))
	require.Equal(t, []string{"debug", "tikv.log", "json"}, []string{c.Log.Level, c.Log.File.Filename, c.Log.Format})
	require.Empty(t, c.WithoutEffect())

	c = Default()
	require.NoError(t, c.Decode("log-level = 'debug'\n[log]\nlevel = 'error'"))
	require.Equal(t, "error", c.Log.Level)
	require.Contains(t, c.WithoutEffect(), "log-level")
}
