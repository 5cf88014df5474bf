package cluster

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

// checkedRoutes is a Locker that fails the test if a region was replaced while the lock was free.
type checkedRoutes struct {
	t       *testing.T
	cluster *Cluster
	// released is the first region at the last Unlock.
	released *Region
}

func (c *checkedRoutes) Lock() {
	require.Same(c.t, c.released, c.cluster.FindRegion(nil), "the region was replaced without the lock")
}

func (c *checkedRoutes) Unlock() { c.released = c.cluster.FindRegion(nil) }

func TestABusyRegionIsReplacedUnderTheLockOfRoutes(t *testing.T) {
	p := New()
	routes := &checkedRoutes{t: t, cluster: p}
	p.ShareRoutes(routes)
	p.PutStore(&metapb.Store{Id: 1}, time.Time{})
	leader := &metapb.Peer{Id: 11, StoreId: 1}
	r := &Region{Leader: leader, Meta: &metapb.Region{
		Id: 10, Peers: []*metapb.Peer{leader}, RegionEpoch: &metapb.RegionEpoch{Version: 1},
	}}
	change, err := p.CheckRegion(r)
	require.NoError(t, err)
	p.PutRegion(r, change)

	busiest := []registration.BusyRegion{{ID: 10, Version: 1, Work: registration.Work{WrittenKeys: 1000}}}
	load := registration.Load{Window: 1, Busiest: busiest}
	p.DescribeStore(1, registration.Store{Condition: registration.Condition{Load: load}})
	require.True(t, routes.released.Cost.Hot())
}
