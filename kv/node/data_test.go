package node

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestAStoreRecordsTheKindOfData(t *testing.T) {
	disk := memdb.New()
	start := func(answer *registration.Cluster) *Node {
		n := &Node{cfg: config.Default(), engines: engines{raftLog: logstore.New(disk)}}
		n.identity.StoreIdent = new(raft_serverpb.StoreIdent)
		n.cfg.Server.AdvertiseAddr = "here:1"
		n.cp = accepting{n: n, answer: answer}
		require.NoError(t, n.begin())
		require.NoError(t, n.register(t.Context(), &metapb.Store{Id: 1}))
		return n
	}
	serves := func(n *Node, kind registration.Data) bool {
		held, err := n.serves(t.Context(), kind, true)
		require.NotEmpty(t, held)
		return err == nil
	}
	start(&registration.Cluster{Data: registration.TxnData})

	// A new scheduler does not know the cluster's kind of data, so the kind that the store has recorded is
	// valid.
	fresh := start(new(registration.Cluster))
	require.False(t, serves(fresh, registration.RawData))
	require.True(t, serves(fresh, registration.TxnData))
	require.Equal(t, registration.TxnData, fresh.describe().Claims)
}
