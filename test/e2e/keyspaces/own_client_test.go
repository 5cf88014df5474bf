//go:build e2e

package keyspaces

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// A DB shares the keys of its keyspace with client-go, and an unbounded scan stays within them.
func packageShoalStaysInItsKeyspace(t *testing.T, c *process.Cluster) {
	ctx, dbs := within(t), map[string]*shoal.DB{}
	for _, name := range []string{"own-1", "own-2"} {
		create(t, c, name)
		db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{Keyspace: name})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		require.NoError(t, db.Put(ctx, []byte("a"), []byte(name)))
		dbs[name] = db
	}
	for name, db := range dbs {
		for _, options := range [][]shoal.ScanOption{nil, {shoal.Reverse()}} {
			require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
				var rows []shoal.Row
				for row, err := range tx.Scan(shoal.Range{}, options...) {
					require.NoError(t, err)
					rows = append(rows, row)
				}
				require.Equal(t, []shoal.Row{{Key: []byte("a"), Value: []byte(name)}}, rows)
				return tx.Put([]byte("a"), []byte(name))
			}))
		}
		require.Equal(t, name, get(t, txnClient(t, c, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name)), "a"))
	}
	_, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{Keyspace: "missing"})
	require.ErrorIs(t, err, shoal.ErrInvalid)
	require.ErrorContains(t, err, "missing")
}
