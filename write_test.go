package shoal_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
)

func valueOf(t *testing.T, db *shoal.DB, key []byte) string {
	value, err := db.Get(t.Context(), key)
	require.NoError(t, err)
	return string(value)
}

func testEmptyValues(t *testing.T, db, _ *shoal.DB) {
	ctx, key, leased := t.Context(), []byte("empty/a"), []byte("empty/leased")
	l, err := db.NewLease(ctx, time.Minute)
	require.NoError(t, err)
	require.NoError(t, errors.Join(db.Put(ctx, leased, nil, shoal.WithLease(l)), l.Revoke(ctx)))
	check := func(tx *shoal.Tx) error {
		values, err := tx.GetMany(key, leased)
		require.Equal(t, [][]byte{{}, nil}, values)
		require.Equal(t, []string{"empty/a="}, rowsOf(t, tx, shoal.Prefix("empty/")))
		return err
	}
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error { return errors.Join(tx.Put(key, nil), check(tx)) }))
	require.NoError(t, db.View(ctx, check))
	require.Empty(t, valueOf(t, db, key))
	require.ErrorIs(t, db.Update(ctx, func(tx *shoal.Tx) error { return tx.Add(key, 1) }), shoal.ErrNotInteger)
}

func testDeleteRange(t *testing.T, db, other *shoal.DB) {
	ctx, key := t.Context(), func(i int) []byte { return fmt.Appendf(nil, "doomed/%04d", i) }
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		for i := range 2100 {
			_ = tx.Put(key(i), []byte("1"))
		}
		return nil
	}))
	_, err := db.DeleteRange(ctx, shoal.Prefix(""))
	require.ErrorIs(t, err, shoal.ErrInvalid)
	require.ErrorIs(t, db.Update(ctx, func(tx *shoal.Tx) error {
		_ = tx.DeleteRange(shoal.Range{}) // Update returns its error
		return nil
	}), shoal.ErrInvalid)
	n, err := db.DeleteRange(ctx, shoal.Range{Start: key(1), End: key(2099)})
	require.NoError(t, err)
	require.Equal(t, 2098, n)

	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		err := errors.Join(tx.Add(key(0), 1), tx.Put(key(5), nil), tx.DeleteRange(shoal.Prefix("doomed/0")))
		if tx.Attempt() == 1 {
			require.NoError(t, other.Put(ctx, key(7), nil))
		}
		return errors.Join(err, tx.Put(key(9), key(9)))
	}))
	var rows []shoal.Row
	for row, err := range db.Scan(ctx, shoal.Prefix("doomed/"), shoal.KeysOnly()) {
		require.NoError(t, err)
		rows = append(rows, row)
	}
	require.Equal(t, []shoal.Row{{Key: key(9)}, {Key: key(2099)}}, rows)
}

// The store computes within one region, and the client across regions.
func testMaxAndMin(t *testing.T, db, _ *shoal.DB) {
	high := []byte("extreme/a")
	for _, low := range [][]byte{[]byte("extreme/b"), []byte("extreme/z")} {
		require.NoError(t, db.Delete(t.Context(), high))
		for _, n := range []int64{7, 3, 9} {
			require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
				return errors.Join(tx.Max(high, -n), tx.Max(high, -20), tx.Min(low, n), tx.Min(low, 20))
			}))
		}
		require.Equal(t, "-3 3", valueOf(t, db, high)+" "+valueOf(t, db, low))
	}
	require.NoError(t, db.Update(t.Context(), func(tx *shoal.Tx) error {
		return errors.Join(tx.Add(high, 10), tx.Min(high, 8), tx.Add(high, 1))
	}))
	require.Equal(t, "8", valueOf(t, db, high))
}

// The later additions name a longer TTL, and follow each other closely.
func testACounterThatExpires(t *testing.T, db, _ *shoal.DB) {
	ctx, busy, idle, before := t.Context(), []byte("window/busy"), []byte("window/idle"), now(t, db)
	add := func(key []byte, ttl time.Duration) int64 {
		sum, err := db.AddWithTTL(ctx, key, 1, ttl)
		assert.NoError(t, err)
		return sum
	}
	add(idle, 2*time.Second)
	add(idle, 2*time.Second)
	add(busy, 2*time.Second)
	require.Eventually(t, func() bool { return add(busy, time.Hour) == 1 }, time.Minute, 10*time.Millisecond)
	require.GreaterOrEqual(t, now(t, db).Time().Sub(before.Time()), 2*time.Second)
	require.Contains(t, changes(t, db, shoal.Prefix(idle), before, 3), "window/idle=")
	_, err := db.AddWithTTL(ctx, busy, 1, 0)
	require.ErrorIs(t, err, shoal.ErrInvalid)
}

func testACounterKeepsItsLease(t *testing.T, db, _ *shoal.DB) {
	ctx := t.Context()
	lease, err := db.NewLease(ctx, time.Hour)
	require.NoError(t, err)
	leased := shoal.WithLease(lease)
	for name, change := range map[string]func(tx *shoal.Tx, key []byte) error{
		"add":     func(tx *shoal.Tx, key []byte) error { return tx.Add(key, 2) },
		"max":     func(tx *shoal.Tx, key []byte) error { return tx.Max(key, 7) },
		"regions": func(tx *shoal.Tx, key []byte) error { return errors.Join(tx.Add([]byte("kept/a"), 1), tx.Add(key, 2)) },
		"mixed":   func(tx *shoal.Tx, key []byte) error { return errors.Join(tx.Add(key, 9), tx.Min(key, 7)) },
		"own put": func(tx *shoal.Tx, key []byte) error {
			return errors.Join(tx.Put(key, []byte("6"), leased), tx.Add(key, 1))
		},
	} {
		key := []byte("kept/x/" + name)
		require.NoError(t, db.Put(ctx, key, []byte("5"), leased))
		require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error { return change(tx, key) }), name)
		require.Equal(t, "7", valueOf(t, db, key), name)
	}
	require.NoError(t, lease.Revoke(ctx))
	left, err := db.DeleteRange(ctx, shoal.Prefix("kept/x/"))
	require.NoError(t, err)
	require.Zero(t, left, "keys have outlived their lease")
	require.Equal(t, "1", valueOf(t, db, []byte("kept/a")))
}
