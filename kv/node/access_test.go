package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A store keeps the grants on its disk. So it checks requests also after a start in which no scheduler names
// them.
func TestGrantsSurviveARestart(t *testing.T) {
	disk := memdb.New()
	start := func() *Node {
		n := &Node{engines: engines{raftLog: logstore.New(disk)}}
		require.NoError(t, n.begin())
		return n
	}
	n := start()
	require.Nil(t, n.grants.rules.Load())
	told := registration.Cluster{
		Data: registration.KeyspaceData, Keyspaces: []registration.Keyspace{{ID: 1, Name: "shop"}, {ID: 2, Name: "bank"}},
		Access: &access.Table{Mode: access.Enforced, Grants: []access.Grant{{
			Certificate: "shop", Right: access.Write, Keyspace: "shop",
		}}},
	}
	n.hear(&told)
	check := func(n *Node) {
		t.Helper()
		require.Equal(t, told.Access.Fingerprint(), n.grants.fingerprint.Load())
		shop := n.grants.rules.Load().Of("shop")
		require.NoError(t, shop.CheckKey(access.Use{}, keyspace.Prefix(keyspace.Txn, 1)))
		var denied *access.DeniedError
		require.ErrorAs(t, shop.CheckKey(access.Use{}, keyspace.Prefix(keyspace.Txn, 2)), &denied)
		require.Equal(t, "read keyspace 'bank'", denied.May)
	}
	check(n)
	n = start()
	check(n)

	n.hear(&registration.Cluster{Data: registration.KeyspaceData})
	require.Nil(t, n.grants.rules.Load(), "the last grant was revoked")
	require.Nil(t, start().grants.rules.Load())
}
