package node

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Earlier releases have created the folders of a store with the mode 755.
func TestOtherUsersCannotReadAStore(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		unregistered(t, dir).engines.close()
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.DirExists(t, filepath.Join(dir, stateDir))
		for _, e := range entries {
			info, err := e.Info()
			require.NoError(t, err)
			require.Equal(t, fs.FileMode(0), info.Mode()&0o077, e.Name())
			if e.IsDir() {
				require.NoError(t, os.Chmod(filepath.Join(dir, e.Name()), 0o755))
			}
		}
	}
}
