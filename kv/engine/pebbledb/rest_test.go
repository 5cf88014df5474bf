package pebbledb

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
)

// An engine that rests has at most two memtables, and can be written to and closed.
func TestRestingEngine(t *testing.T) {
	const size = 4 << 20
	var resting atomic.Bool
	var loads atomic.Int64
	db, err := Open(Options{Dir: "/db", FS: vfs.NewMem(), MemTableBytes: size, OnRest: func(now bool) {
		resting.Store(now)
		if !now {
			loads.Add(1)
		}
	}})
	require.NoError(t, err)
	db.restDetector.after = time.Hour
	write := func(n int) {
		batch := db.NewBatch()
		for i := range n {
			batch.Reset()
			batch.Put(engine.Default, fmt.Appendf(nil, "%06d", i), make([]byte, 100<<10))
			require.NoError(t, batch.Commit(false))
		}
		require.NoError(t, batch.Close())
	}
	reserved := func() uint64 {
		m := db.pdb.Metrics().MemTable
		return m.Size + m.ZombieSize
	}
	write(200)
	require.NoError(t, db.pdb.Flush())

	rest := func() {
		db.restDetector.mu.Lock()
		db.restDetector.after = 20 * time.Millisecond
		db.restDetector.timer.Reset(db.restDetector.after)
		db.restDetector.mu.Unlock()
		require.Eventually(t, func() bool { return resting.Load() && !db.restDetector.watching.Load() }, time.Minute,
			time.Millisecond)
		db.restDetector.mu.Lock()
		db.restDetector.after = time.Hour
		db.restDetector.mu.Unlock()
	}
	write(1)
	rest()
	require.Eventually(t, func() bool { return reserved() <= 2*size }, time.Minute, time.Millisecond,
		"the one in use, and one that pebble keeps for the next")
	flushes := db.Metrics().Flushes
	write(2)
	require.Eventually(t, func() bool { return loads.Load() > 0 }, time.Minute, time.Millisecond)
	rest()
	require.Equal(t, flushes, db.Metrics().Flushes, "a little load makes no tables")
	write(200)
	require.NoError(t, db.Close())
}
