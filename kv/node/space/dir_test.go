package space

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDirectoriesOfOneDiskHaveOneID(t *testing.T) {
	id := Dir(t.TempDir()).ID()
	require.NotZero(t, id)
	require.Equal(t, id, Dir(t.TempDir()).ID())
	require.NotEqual(t, id, Dir("/dev").ID(), "another file system")
	require.Zero(t, Dir(filepath.Join(t.TempDir(), "absent")).ID())
}
