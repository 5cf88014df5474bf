//go:build e2e

package operating

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// After a failed commit, the client tries for minutes to roll its locks back. The command must not wait for
// that.
func TestACommitEndsWithItsTimeout(t *testing.T) {
	c := process.StartCluster(t, process.Binary(t), 1)
	c.Run("ctl", "kv", "put", "--txn", "a", "1")
	c.Stores[0].Suspend()
	put := c.Command("ctl", "kv", "put", "--txn", "--timeout", "1s", "a", "2")
	require.NoError(t, put.Start())
	ended := make(chan error, 1)
	go func() { ended <- put.Wait() }()
	select {
	case err := <-ended:
		require.Error(t, err)
	case <-time.After(30 * time.Second):
		require.NoError(t, put.Process.Kill())
		t.Fatal("the command still runs")
	}
}
