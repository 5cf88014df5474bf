//go:build e2e

package compat

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// Stores of 0.5.0 cannot validate reads. Package shoal then locks the keys that it has read, and refuses to
// commit after a scan, because a fallback to snapshot isolation would allow write skew in silence.
func TestPackageShoalOnStoresThatCannotValidate(t *testing.T) {
	t.Parallel()
	all := feature.Releases()
	last := all[slices.IndexFunc(all, func(r feature.Release) bool { return r.Name == "0.5.0" })]
	c := process.StartCluster(t, process.ReleaseBinary(t, last.Commit), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*requestTimeout)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	read, copied, one := []byte("a"), []byte("b"), []byte("1")
	require.NoError(t, db.Put(ctx, read, one))

	runs := 0
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		value, err := tx.Get(read)
		if runs++; runs == 1 {
			require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error { return tx.Add(read, 1) }))
		}
		return errors.Join(err, tx.Put(copied, value))
	}))
	value, err := db.Get(ctx, copied)
	require.NoError(t, err)
	require.Equal(t, "2", string(value), "a change of a key that was only read is a conflict")
	var values []string
	for row, err := range db.Scan(ctx, shoal.Range{}, shoal.Limit(5)) {
		require.NoError(t, err)
		values = append(values, string(row.Value))
	}
	require.Equal(t, []string{"2", "2"}, values, "such a store cannot read without a timestamp")

	scanAndPut := func(tx *shoal.Tx) error {
		for range tx.Scan(shoal.Range{}) { // the commit returns its errors
		}
		return tx.Put([]byte("c"), one)
	}
	err = db.Update(ctx, scanAndPut)
	require.ErrorIs(t, err, shoal.ErrUnsupported)
	require.ErrorContains(t, err, "upgrade all stores")
	_, err = db.Get(ctx, []byte("c"))
	require.ErrorIs(t, err, shoal.ErrNotFound)

	c.Stores[0].Stop()
	c.Stores[0].Bin = process.Binary(t)
	c.Stores[0].Start()
	require.NoError(t, db.Update(ctx, scanAndPut), "the same DB uses an upgraded store")
}

// Stores of 0.6.0 refuse Max and Min, so the client computes them.
func TestMaxAndMinOnStoresWithoutThem(t *testing.T) {
	t.Parallel()
	all := feature.Releases()
	last := all[slices.IndexFunc(all, func(r feature.Release) bool { return r.Name == "0.6.0" })]
	c := process.StartCluster(t, process.ReleaseBinary(t, last.Commit), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*requestTimeout)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	for _, n := range []int64{5, 9, 2, 4} {
		require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
			return errors.Join(tx.Max([]byte("a"), n), tx.Min([]byte("b"), n), tx.Put([]byte("c"), nil))
		}))
	}
	var values []string
	for row, err := range db.Scan(ctx, shoal.Range{}) {
		require.NoError(t, err)
		values = append(values, string(row.Value))
	}
	require.Equal(t, []string{"9", "2", ""}, values)
}
