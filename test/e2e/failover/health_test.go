//go:build e2e

package failover

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The leading scheduler dies together with a store, twice. Right after each failover, the exit code of
// `ctl health` shows whether the region still has a majority.
func TestHealthRightAfterAFailover(t *testing.T) {
	size.OnlyFull(t)
	c := process.StartGroup(t, process.Binary(t), 3, 3)
	healthAfterKilling := func(store int) (string, error) {
		leader := leaderOf(t, c)
		c.Stores[store].Kill()
		leader.Kill()
		leader.Start()
		require.Eventually(t, func() bool { return len(c.Regions()) > 0 }, requestTimeout, poll, "a scheduler leads")
		out, err := c.Command("ctl", "health").CombinedOutput()
		return string(out), err
	}
	leader := leaderOf(t, c)
	leader.Kill()
	c.Run("ctl", "health") // during the election
	leader.Start()

	out, err := healthAfterKilling(0)
	require.NoError(t, err, out)
	out, err = healthAfterKilling(1)
	require.Error(t, err, out)
	require.Contains(t, out, "1 of 1 regions unavailable")
}
