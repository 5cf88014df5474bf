package shoal_test

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/shoaltest"
)

// firstBytes returns the first byte of each value.
func firstBytes(t *testing.T, rows iter.Seq2[shoal.Row, error]) (all []byte) {
	for row, err := range rows {
		require.NoError(t, err)
		all = append(all, row.Value[0])
	}
	return all
}

func TestReadsWithoutATransaction(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	ctx, db := t.Context(), open(t, c)
	const rows = 200
	want := make([]byte, rows)
	putAll := func(add byte) {
		require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
			for i := range want {
				want[i] = byte(i) + add
				_ = tx.Put(fmt.Appendf(nil, "row/%03d", i), bytes.Repeat(want[i:i+1], 10_000)) // Update returns its error
			}
			return nil
		}))
	}
	putAll(0)
	split(t, c, "row/005")
	all := shoal.Prefix("row/")

	t.Run("limits and regions", func(t *testing.T) {
		backward := slices.Clone(want)
		slices.Reverse(backward)
		for _, limit := range []int{1, 5, 6, 60, rows, rows + 1} {
			n := min(limit, rows)
			require.Equal(t, want[:n], firstBytes(t, db.Scan(ctx, all, shoal.Limit(limit))))
			require.Equal(t, backward[:n], firstBytes(t, db.Scan(ctx, all, shoal.Limit(limit), shoal.Reverse())))
		}
		require.Equal(t, want[10:20], firstBytes(t, db.Scan(ctx, shoal.Prefix("row/01"))))
		require.Equal(t, want, firstBytes(t, db.Scan(ctx, shoal.Range{})))
		require.Empty(t, firstBytes(t, db.Scan(ctx, all, shoal.Limit(0))))
	})

	t.Run("one snapshot across pages", func(t *testing.T) {
		before, seen := slices.Clone(want), []byte{}
		for row, err := range db.Scan(ctx, all) {
			require.NoError(t, err)
			if seen = append(seen, row.Value[0]); len(seen) == 1 {
				putAll(1)
			}
		}
		require.Equal(t, before, seen)
	})

	// T37: a slow writer of k begins, a snapshot is chosen, a put of j ends, and a read without a timestamp
	// finds no k. That read orders j before k, so the snapshot must not show k without j.
	t.Run("a slow writer stays out of the past", func(t *testing.T) {
		for round := range 10 {
			j, k := fmt.Appendf(nil, "j%02d", round), fmt.Appendf(nil, "k%02d", round)
			var snapshot shoal.Timestamp
			require.NoError(t, db.Update(ctx, func(slow *shoal.Tx) (err error) {
				_, _ = slow.Timestamp() // Update returns its error
				require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error { snapshot, err = tx.Timestamp(); return err }))
				require.NoError(t, db.Put(ctx, j, []byte("1")))
				if round%2 == 0 {
					_, err = db.Get(ctx, k)
					require.ErrorIs(t, err, shoal.ErrNotFound)
				} else {
					require.Empty(t, firstBytes(t, db.Scan(ctx, shoal.Prefix(k))))
				}
				return slow.Put(k, []byte("1"))
			}))
			require.NoError(t, db.View(ctx, func(tx *shoal.Tx) error {
				_, err := tx.Get(k)
				require.ErrorIs(t, err, shoal.ErrNotFound)
				return nil
			}, shoal.At(snapshot)))
		}
	})

	t.Run("no fetched row follows the end of the context", func(t *testing.T) {
		for _, r := range []shoal.Range{shoal.Prefix("row/01"), all} { // without and with a timestamp
			inner, cancel := context.WithCancel(ctx)
			var errs []error
			for _, err := range db.Scan(inner, r) {
				errs = append(errs, err)
				cancel()
			}
			cancel()
			require.Len(t, errs, 2)
			require.ErrorIs(t, errs[1], context.Canceled)
		}
	})

	t.Run("an error is the only item", func(t *testing.T) {
		errorsOf := func(ctx context.Context) (all []error) {
			for _, err := range db.Scan(ctx, shoal.Prefix("row/01")) {
				all = append(all, err)
			}
			require.Len(t, all, 1)
			return all
		}
		ended, cancel := context.WithCancel(ctx)
		cancel()
		require.ErrorIs(t, errorsOf(ended)[0], context.Canceled)
		require.NoError(t, db.Close())
		require.ErrorIs(t, errorsOf(ctx)[0], shoal.ErrInvalid)
		_, err := db.Get(ctx, []byte("row/010"))
		require.Equal(t, errorsOf(ctx)[0], err)
	})
}
