package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/files"
)

func TestAStoreWithoutItsDirectoryStops(t *testing.T) {
	dir := t.TempDir()
	n := started(t, dir)
	defer n.engines.close()
	for _, name := range []string{"", stateDir, segmentDir, "kv/SYNCED", "raft-log/SYNCED"} {
		require.Contains(t, n.engines.pinned(), filepath.Join(dir, name))
	}
	var fatal error
	n.engines.fault.tell(func(err error) { fatal = err })
	pins, err := files.Pin(n.engines.pinned()...)
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(filepath.Join(dir, segmentDir)))
	n.engines.watchDirectories(t.Context(), pins)
	require.ErrorIs(t, fatal, files.ErrGone)
	require.ErrorContains(t, fatal, filepath.Join(dir, segmentDir))
}
