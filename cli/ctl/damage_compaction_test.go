//go:build e2e

package ctl

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Only a compaction reads the damaged data. The store finds the region that the data belong to and rebuilds
// its replica, and the compaction continues.
func TestDamageThatACompactionMeets(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c, at, _ := startDamaged(t, ctx)
	// The logs of all starts, because a counter is lost with its process.
	found := func() bool { return at.logs.FilterMessageSnippet("a replica is damaged").Len() > 0 }
	require.NoError(t, c.StartStore(ctx, 0))
	for i := 0; i < 100 && !found(); i++ { // each start that has received a put makes one more table to compact
		key := fmt.Sprintf("key%03dx", i)
		_, err := run(t, "--pd", c.PD(), "--timeout", "20s", "kv", "put", key, "v")
		require.NoError(t, err)
		// The other two replicas suffice for the put. Its key is read from the memtable, which hides the damage.
		fresh := *at
		fresh.values = map[string]string{key: "v"}
		fresh.connect()
		require.Eventually(t, func() bool { right, _ := fresh.read(); return right == 1 || found() }, time.Minute,
			10*time.Millisecond, "the store has the put")
		require.NoError(t, c.StopStore(0))
		require.NoError(t, c.StartStore(ctx, 0))
	}
	require.Eventually(t, found, time.Minute, 10*time.Millisecond, "the damage is met")
	id := fmt.Sprint(at.region().ID)
	require.Eventually(t, func() bool {
		out, err := run(t, "--pd", c.PD(), "--timeout", "10s", "consistency-check", id)
		return err == nil && strings.Contains(out, "equal")
	}, time.Minute, 100*time.Millisecond)
	require.Eventually(t, func() bool { right, _ := at.read(); return right == len(at.values) }, time.Minute,
		50*time.Millisecond)
	select {
	case err := <-c.Fatal():
		t.Fatalf("a store gave up: %v", err)
	default:
	}
}
