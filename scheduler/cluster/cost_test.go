package cluster

import (
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

func TestCostSurvivesTransfersAndSplits(t *testing.T) {
	for _, newPartFirst := range []bool{false, true} {
		p := New()
		p.PutStore(&metapb.Store{Id: 1}, time.Time{})
		report := func(id, version uint64, start, end string, leader int) {
			peers := []*metapb.Peer{{Id: id + 1, StoreId: 1}, {Id: id + 2, StoreId: 2}}
			r := &Region{Leader: peers[leader-1], Load: Load{Seconds: 60}, Meta: &metapb.Region{
				Id: id, StartKey: []byte(start), EndKey: []byte(end), Peers: peers,
				RegionEpoch: &metapb.RegionEpoch{Version: version},
			}}
			change, err := p.CheckRegion(r)
			require.NoError(t, err)
			p.PutRegion(r, change)
		}
		costs := func() []int64 { return []int64{p.Tally(1).Cost, p.Tally(2).Cost} }
		report(10, 1, "", "", 1)
		for range 2 {
			busy := registration.BusyRegion{ID: 10, Version: 1, Work: registration.Work{WrittenKeys: 1000}}
			load := registration.Load{Window: 1, Busiest: []registration.BusyRegion{busy}}
			p.DescribeStore(1, registration.Store{Condition: registration.Condition{Load: load}})
		}
		require.Equal(t, []int64{3000, 1000}, costs())
		require.EqualValues(t, 1, p.Region(10).Cost.Heat, "a window counts once")

		report(10, 1, "", "", 2)
		require.Equal(t, []int64{1000, 3000}, costs())

		if newPartFirst {
			report(20, 2, "", "m", 2)
		}
		report(10, 2, "m", "", 2)
		if !newPartFirst {
			report(20, 2, "", "m", 2)
		}
		require.Equal(t, []int64{1000, 3000}, costs())
		report(20, 2, "", "m", 2)
		require.Equal(t, []int64{500, 1500}, costs(), "a report replaces the guess")
	}
}
