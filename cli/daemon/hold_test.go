//go:build unix

package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A store and a scheduler may have the same data directory, so each of them locks a file of its own.
func TestServicesShareADirectory(t *testing.T) {
	dir := t.TempDir()
	for _, service := range []string{"store", "scheduler"} {
		held, err := Hold(dir, service)
		require.NoError(t, err)
		defer held.Close()
		require.FileExists(t, holdFile(dir, service))
	}
	require.NotEqual(t, holdFile(dir, "store"), holdFile(dir, "scheduler"))
}
