package lockwait

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

func TestOneKeyspaceCannotFillTheDetectorForOthers(t *testing.T) {
	d := Detector{Keyspaces: func() bool { return true }}
	d.edges.Max = 16
	shop, bank := keyspace.Prefix(keyspace.Txn, 1), keyspace.Prefix(keyspace.Txn, 2)
	for txn := range uint64(100) {
		d.Wait(Edge{Txn: 10 + txn, Owner: 1, Key: shop}, 0)
	}
	require.Equal(t, 16, d.size)
	require.Nil(t, d.Wait(Edge{Txn: 1, Owner: 2, Key: bank}, 0))
	require.Len(t, d.Wait(Edge{Txn: 2, Owner: 1, Key: bank}, 0), 2)
}
