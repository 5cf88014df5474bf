package raftstore

import (
	"fmt"
	"testing"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
)

// cutShort is an engine whose iterators fail after their first key.
type (
	cutShort         struct{ engine.Engine }
	cutShortSnapshot struct{ engine.Snapshot }
	cutShortIterator struct{ engine.Iterator }
)

func (e cutShort) NewSnapshot() engine.Snapshot { return cutShortSnapshot{e.Engine.NewSnapshot()} }

func (s cutShortSnapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIterator(cf, opts)
	return cutShortIterator{it}, err
}

func (cutShortIterator) Next() bool { return false }

func (it cutShortIterator) Close() error {
	_ = it.Iterator.Close()
	return errors.New("a table is damaged")
}

func TestWhenTheListOfLocksIsWhole(t *testing.T) {
	db := memdb.New()
	lock := func(n int) {
		batch := db.NewBatch()
		for i := range n {
			batch.Put(engine.Lock, fmt.Appendf(nil, "%01000d", i), nil)
		}
		require.NoError(t, batch.Commit(false))
	}
	isWhole := func(e engine.Engine) bool { return (&Disk{Data: e}).findLocks(new(apply.FindLocks)).Whole }
	require.True(t, isWhole(db), "no locks")
	lock(1000)
	require.True(t, isWhole(db))
	require.False(t, isWhole(cutShort{db}))
	lock(5000)
	require.False(t, isWhole(db), "too many locks")
}
