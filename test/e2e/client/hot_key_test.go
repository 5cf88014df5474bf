//go:build e2e

package client

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

func TestAdditionsToAHotKeyShareRaftEntries(t *testing.T) {
	t.Parallel()
	const clients, each = 64, 10
	c := process.StartCluster(t, process.Binary(t), 1)
	db, key := open(t, c), []byte("hits")
	require.NoError(t, db.Put(t.Context(), key, []byte("0")))
	c.WaitSettled()
	applied := func() uint64 {
		status, ok := c.RegionOn(0, c.Regions()[0].ID)
		require.True(t, ok)
		return status.Log.Applied
	}
	before := applied()
	var adders sync.WaitGroup
	for range clients {
		adders.Go(func() {
			for range each {
				assert.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error { return tx.Add(key, 1) }))
			}
		})
	}
	adders.Wait()
	require.Less(t, applied()-before, uint64(clients*each*3/4))
}
