//go:build e2e

package clientview

import (
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/clients/router"
	"github.com/tikv/pd/client/opt"
)

// scheduler returns to the client that one store, with the ID 1, leads every region. It has the methods that
// the client calls for its regions.
type scheduler struct {
	pd.Client
	address string
	// starts are the start keys of the regions after the first one, in order.
	starts []string
}

func (s *scheduler) GetClusterID(context.Context) uint64 { return 1 }
func (s *scheduler) Close()                              {}

func (s *scheduler) GetStore(_ context.Context, id uint64) (*metapb.Store, error) {
	return &metapb.Store{Id: id, Address: s.address}, nil
}

func (s *scheduler) GetAllStores(context.Context, ...opt.GetStoreOption) ([]*metapb.Store, error) {
	return []*metapb.Store{{Id: 1, Address: s.address}}, nil
}

func (s *scheduler) GetRegion(_ context.Context, key []byte, _ ...opt.GetRegionOption) (*router.Region, error) {
	n, found := slices.BinarySearch(s.starts, string(key))
	if found {
		n++
	}
	return s.region(n), nil
}

func (s *scheduler) GetPrevRegion(_ context.Context, key []byte, _ ...opt.GetRegionOption) (*router.Region, error) {
	n, _ := slices.BinarySearch(s.starts, string(key))
	return s.region(n), nil
}

// region returns the region with the ID n+1.
func (s *scheduler) region(n int) *router.Region {
	bounds := slices.Concat([]string{""}, s.starts, []string{""})
	id := uint64(n + 1)
	leader := &metapb.Peer{Id: 100 + id, StoreId: 1}
	return &router.Region{Leader: leader, Meta: &metapb.Region{
		Id: id, StartKey: []byte(bounds[n]), EndKey: []byte(bounds[n+1]), Peers: []*metapb.Peer{leader},
		RegionEpoch: &metapb.RegionEpoch{Version: 1, ConfVer: 1},
	}}
}
