package replica_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

func TestAHostWithoutItsDirectoryFails(t *testing.T) {
	t.Parallel()
	dir, addrs := t.TempDir(), addresses(t, 1)
	g, err := replica.Found(dir, addrs[0], replica.JSON(new(list)))
	require.NoError(t, err)
	defer func() { _ = g.Close() }() // it has failed
	log := filepath.Join(dir, "raft-log")
	require.NoError(t, os.Rename(log, log+".old"))
	<-g.Done()
	_, err = g.Apply(t.Context(), []byte("lost"))
	require.ErrorContains(t, err, log+": it was deleted, moved or replaced")
}
