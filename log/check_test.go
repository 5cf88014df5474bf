package log

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckFile(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "old.log"), []byte("a line"), 0o600))
	for name, writable := range map[string]bool{
		"old.log": true, "new.log": true, "new/directories/new.log": true, "old.log/below a file": false, ".": false,
	} {
		c := Config{File: File{Filename: filepath.Join(dir, name)}}
		require.Equal(t, writable, c.CheckFile() == nil, name)
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 1)
}
