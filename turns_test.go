package shoal_test

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

// Each program has one goroutine, so only the store's queue can order them. Each transaction begins when all
// programs are ready, so without turns most of them would have a conflict.
func testProgramsTakeTurns(t *testing.T, c *shoaltest.Cluster) {
	const programs, rounds = 4, 30
	ctx, key := t.Context(), []byte("hot")
	var dbs []*shoal.DB
	for range programs {
		dbs = append(dbs, open(t, c))
	}
	require.NoError(t, dbs[0].Put(ctx, key, []byte("0")))
	var runs atomic.Int32
	increment := func(tx *shoal.Tx) error {
		runs.Add(1)
		value, _ := tx.Get(key)
		n, _ := strconv.Atoi(string(value))
		return tx.Put(key, []byte(strconv.Itoa(n+1)))
	}
	for range rounds {
		var group sync.WaitGroup
		for _, db := range dbs {
			group.Go(func() { assert.NoError(t, db.Update(ctx, increment)) })
		}
		group.Wait()
	}
	value, err := dbs[0].Get(ctx, key)
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(programs*rounds), string(value))
	require.Less(t, int(runs.Load()), programs*rounds*3/2)
}
