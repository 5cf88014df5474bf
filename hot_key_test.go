package shoal_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

// Each addition has its own version, and a watcher gets it as a change. test/e2e/client counts the entries.
func TestAdditionsToAHotKey(t *testing.T) {
	const clients, each = 32, 10
	db, key := open(t, shoaltest.Start(t, shoaltest.Stores(1))), []byte("hits")
	require.NoError(t, db.Put(t.Context(), key, []byte("0")))
	before := now(t, db)
	var adders sync.WaitGroup
	for range clients {
		adders.Go(func() {
			for range each {
				assert.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error { return tx.Add(key, 1) }))
			}
		})
	}
	adders.Wait()

	var versions []shoal.Timestamp
	for batch, err := range db.Watch(t.Context(), shoal.Prefix("hits"), before) {
		require.NoError(t, err)
		for _, change := range batch.Changes {
			versions = append(versions, change.Timestamp)
			require.Equal(t, fmt.Sprint(len(versions)), string(change.Value))
		}
		if len(versions) == clients*each {
			break
		}
	}
	require.Len(t, slices.Compact(versions), clients*each)
}
