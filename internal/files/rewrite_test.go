package files

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRewriteWritesTheSameBytes(t *testing.T) {
	name, content := filepath.Join(t.TempDir(), "file"), bytes.Repeat([]byte("0123456"), 10_000)
	require.NoError(t, os.WriteFile(name, content, 0o600))
	old := time.Unix(1, 0)
	require.NoError(t, os.Chtimes(name, old, old))
	require.NoError(t, Rewrite(name, 5))
	got, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, content, got)
	info, err := os.Stat(name)
	require.NoError(t, err)
	require.True(t, info.ModTime().After(old), "nothing was written")
}
