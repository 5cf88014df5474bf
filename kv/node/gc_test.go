package node

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A scheduler with old data may name a lower txn safe point. A store that starts under it rejects
// the same transactions as before, because the versions that they would read may be deleted.
func TestTheSafePointNeverFalls(t *testing.T) {
	disk := memdb.New()
	n := &Node{engines: engines{raftLog: logstore.New(disk)}}
	require.NoError(t, n.begin())
	require.Zero(t, n.safePoint.Load())
	n.hear(&registration.Cluster{TxnSafePoint: 70})
	n.hear(&registration.Cluster{TxnSafePoint: 60})
	require.Equal(t, uint64(70), n.safePoint.Load())

	n = &Node{engines: engines{raftLog: logstore.New(disk)}}
	require.NoError(t, n.begin())
	n.hear(&registration.Cluster{TxnSafePoint: 60})
	require.Equal(t, uint64(70), n.safePoint.Load())
}

// A store that begins to lead a region fetches a timestamp for its transactions. Raw data needs none.
func TestLeadersOfRawDataFetchNoTimestamps(t *testing.T) {
	fetched := make(chan struct{}, 2)
	db := memdb.New()
	under := standalone.New(db, standalone.Options{})
	defer under.Close()
	n := &Node{engines: engines{raftLog: logstore.New(db)}, server: server.NewServer(under, server.Dependencies{
		Timestamp: func(context.Context) (uint64, error) { fetched <- struct{}{}; return 1, nil },
	})}
	v := &machine.RegionView{Region: &metapb.Region{Id: 1, RegionEpoch: &metapb.RegionEpoch{}}, Term: 5}
	n.leads(v)
	n.kind.held.Store(registration.RawData)
	n.leads(v)
	n.kind.held.Store(registration.TxnData)
	n.leads(v)
	<-fetched
	n.server.Drain()
	n.server.Wait()
	require.Empty(t, fetched)
}
