package test_raftstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
)

// When Leave returns, other stores lead all regions of the store, so no request has to wait for an election
// when the store stops. The last store of a cluster cannot transfer its leadership, and Leave does not wait
// for that.
func TestLeadersLeaveBeforeTheirStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, config.NewTestConfig())
		c.Start()
		defer c.Shutdown()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.MustPut([]byte("a"), []byte("1"))
		regions := c.split("h", "p")
		require.Len(t, regions, 3)
		// Leave does not wait for a region that its store begins to lead later, so all elections must be over.
		for _, key := range []string{"a", "h", "p"} {
			c.MustPut([]byte(key), []byte("1"))
		}
		leads := func(region uint64) uint64 { return c.awaitLeader(region).StoreId }
		for range 2 {
			store := leads(regions[0].Id)
			c.node(store).store.Leave(ctx)
			require.NoError(t, ctx.Err())
			for _, r := range regions {
				require.NotEqual(t, store, leads(r.Id))
			}
			c.MustPut([]byte("a"), []byte("2"))
			if len(c.nodes) == 3 {
				c.StopServer(store)
			}
		}
		for id := range c.nodes { // order-free: all of them
			c.StopServer(id)
		}
	})
}
