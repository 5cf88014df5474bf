package shoal_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

// Concurrent additions to one key share raft entries, and a watcher still gets each of them as a change.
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
	// Only the commits of one batch have consecutive versions: each other commit follows a new start timestamp.
	const members = 5
	for i := members - 1; i < len(versions); i++ {
		if versions[i]-versions[i-members+1] == members-1 {
			return
		}
	}
	t.Fatalf("no %d additions have shared an entry", members)
}
