package shoal_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

func testVersionsAndAttempts(t *testing.T, db, other *shoal.DB) {
	ctx, key := t.Context(), []byte("versions")
	var attempts []shoal.Attempt
	var commits []shoal.Timestamp
	db.OnAttempt(func(of context.Context, a shoal.Attempt) {
		if of == ctx {
			attempts = append(attempts, a)
		}
	})
	defer db.OnAttempt(nil)
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		tx.OnCommit(func(ts shoal.Timestamp) { commits = append(commits, ts) })
		_, _ = tx.Get(key)
		if tx.Attempt() == 1 {
			require.NoError(t, other.Put(ctx, key, nil))
		}
		require.NoError(t, tx.Put(key, key))
		own, err := tx.GetEntry(key)
		require.Zero(t, own.Version)
		return err
	}))
	require.Len(t, commits, 1)
	require.Len(t, attempts, 2)
	conflict, _ := errors.AsType[*shoal.Error](attempts[0].Err)
	require.Equal(t, key, conflict.Key)
	require.Equal(t, shoal.Attempt{Number: 2, Duration: attempts[1].Duration}, attempts[1])

	require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error {
		entry, err := tx.GetEntry(key)
		entries := []shoal.Entry{entry}
		for entry := range tx.ScanEntries(shoal.Prefix(key), shoal.KeysOnly()) {
			entries = append(entries, entry)
		}
		require.Equal(t, []shoal.Entry{{Key: key, Value: key, Version: commits[0]}, {Key: key, Version: commits[0]}}, entries)
		return err
	}, shoal.At(commits[0])))
	require.Equal(t, commits[0].Time(), shoal.TimestampAt(commits[0].Time()).Time())
	require.EqualValues(t, 1, shoal.TimestampAt(time.Time{}))
}

func testReadsWithoutAConflict(t *testing.T, db, other *shoal.DB) {
	key := []byte("peek/theirs")
	require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
		require.Equal(t, 1, tx.Attempt())
		require.NoError(t, tx.Put([]byte("peek/own"), nil))
		require.Equal(t, []string{"peek/own="}, rowsOf(t, tx.Snapshot(), shoal.Prefix("peek/")))
		require.NoError(t, other.Put(t.Context(), key, key))
		_, err := tx.Snapshot().Get(key)
		require.ErrorIs(t, err, shoal.ErrNotFound)
		return nil
	}))
}

func TestAViewHoldsGcBack(t *testing.T) {
	c, ctx, key := shoaltest.Start(t, shoaltest.Stores(1)), t.Context(), []byte("k")
	db, api := open(t, c), connect.To(t, c.PD()).API()
	collectUpTo := func(ts shoal.Timestamp) (safePoint shoal.Timestamp) {
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			_, _ = api.Collect(ctx, time.Millisecond) // it may have nothing to collect yet
			points, err := api.SafePoints(ctx)
			safePoint = shoal.Timestamp(points.GC)
			assert.GreaterOrEqual(t, safePoint, ts, err)
		}, time.Minute, 20*time.Millisecond)
		return safePoint
	}
	require.NoError(t, db.Put(ctx, key, []byte("old")))
	then := now(t, db)
	require.NoError(t, db.Put(ctx, key, []byte("new")))
	require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error {
		require.Equal(t, then, collectUpTo(then))
		require.Equal(t, []string{"k=old"}, rowsOf(t, tx, shoal.Range{}))
		return nil
	}, shoal.At(then), shoal.Hold()))
	collectUpTo(then + 1)
	require.ErrorIs(t, db.View(ctx, nil, shoal.At(then), shoal.Hold()), shoal.ErrTooOld)
}
