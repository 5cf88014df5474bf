package machine

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// emptied returns a cluster with raw data and two regions that has begun to give up its kind of data.
func emptied(t *testing.T) (d durable, m *Term, number uint64) {
	d = durable{}
	m = d.load(t, now())
	s, err := m.Bootstrap(store(1), registration.Store{Level: feature.Latest}, first(), now())
	d.save(t, s, err)
	_, err = m.ForgetData(now())
	require.ErrorContains(t, err, "its first write decides")
	s, err = m.PutStore(store(1), registration.Store{Level: feature.Latest, Claims: registration.RawData}, now())
	d.save(t, s, err)
	epoch := &metapb.RegionEpoch{Version: 2, ConfVer: 1}
	for _, part := range []*metapb.Region{
		{Id: 90, EndKey: []byte("m"), RegionEpoch: epoch, Peers: first().Peers},
		{Id: first().Id, StartKey: []byte("m"), RegionEpoch: epoch, Peers: first().Peers},
	} {
		_, err := m.RegionHeartbeat(report(part, 6), now())
		require.NoError(t, err)
	}
	s, err = m.ForgetData(now())
	d.save(t, s, err)
	number = m.ClusterLevel().Emptying
	require.NotZero(t, number)
	require.Equal(t, number, d.load(t, now()).ClusterLevel().Emptying, "the next leader goes on")
	s, err = m.ForgetData(now())
	require.NoError(t, err)
	require.Nil(t, s)
	return d, m, number
}

// forget advances the attempt, after a report of the store.
func forget(t *testing.T, d durable, m *Term, self registration.Store, at Now) (
	kind registration.Data, waits, failed string,
) {
	self.Level = feature.Latest
	s, err := m.StoreHeartbeat(1, cluster.StoreStats{}, self, at)
	require.NoError(t, err)
	require.Nil(t, s)
	if s, err = m.FinishForgetting(at); s != nil {
		d.save(t, s, err)
	}
	require.NoError(t, err)
	require.Equal(t, m.ClusterLevel(), d.load(t, at).ClusterLevel())
	state := m.DataState()
	return state.Kind, state.WaitsFor, state.Failed
}

// The kind is given up when all stores have found that they are empty, and no region begins at a raw key.
func TestAnEmptiedClusterGivesUpItsKindOfData(t *testing.T) {
	d, m, number := emptied(t)
	kind, waits, _ := forget(t, d, m, registration.Store{Emptied: number - 1}, now())
	require.Equal(t, registration.RawData, kind)
	require.Contains(t, waits, "store 1 at")
	kind, waits, _ = forget(t, d, m, registration.Store{Emptied: number}, now())
	require.Equal(t, registration.RawData, kind)
	require.Contains(t, waits, `begins at the raw key "m"`)
	require.True(t, m.Schedule.Operators().Has(90))

	merged := &metapb.Region{Id: 90, RegionEpoch: &metapb.RegionEpoch{Version: 4, ConfVer: 1}, Peers: first().Peers}
	_, err := m.RegionHeartbeat(report(merged, 7), now())
	require.NoError(t, err)
	kind, waits, _ = forget(t, d, m, registration.Store{Emptied: number}, now())
	require.Equal(t, registration.RawData, kind)
	require.Contains(t, waits, "gateways")
	kind, waits, failed := forget(t, d, m, registration.Store{Emptied: number}, later(registration.MinEmptying))
	require.Empty(t, string(kind)+waits+failed)
	require.Zero(t, m.ClusterLevel().Emptying)
	s, err := m.PutStore(store(1), registration.Store{Level: feature.Latest, Claims: registration.TxnData}, now())
	d.save(t, s, err)
	require.Equal(t, registration.TxnData, m.ClusterLevel().Data)
}

// If a cluster is not empty, or one of its stores does not answer, it soon serves its data again.
func TestAClusterWithDataKeepsItsKind(t *testing.T) {
	d, m, number := emptied(t)
	kind, _, failed := forget(t, d, m, registration.Store{Full: number, FullIn: "column family write of region 7"}, now())
	require.Equal(t, registration.RawData, kind)
	require.Contains(t, failed, "store 1 still has data in column family write of region 7: delete")
	require.Zero(t, m.ClusterLevel().Emptying)

	d, m, _ = emptied(t)
	kind, _, failed = forget(t, d, m, registration.Store{}, later(emptyingTimeout+time.Second))
	require.Equal(t, registration.RawData, kind)
	require.Contains(t, failed, "has not reported")
	require.Zero(t, m.ClusterLevel().Emptying)
}
