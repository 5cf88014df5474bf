package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// AllocID returns an id that is unique in the cluster.
func (c *Client) AllocID(ctx context.Context) (uint64, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.AllocIDResponse, error) {
		return pd.AllocID(ctx, &pdpb.AllocIDRequest{Header: c.header()})
	})
	if err != nil {
		return 0, err
	}
	return res.GetId(), check(res.GetHeader())
}

// GetTimestamp returns a timestamp that is greater than all earlier ones.
func (c *Client) GetTimestamp(ctx context.Context) (uint64, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.GetMinTSResponse, error) {
		return pd.GetMinTS(ctx, &pdpb.GetMinTSRequest{Header: c.header()})
	})
	if err != nil {
		return 0, err
	}
	ts := res.GetTimestamp()
	return timestamp.Compose(ts.GetPhysical(), ts.GetLogical()), check(res.GetHeader())
}

// IsBootstrapped reports whether the cluster has its first store and region.
func (c *Client) IsBootstrapped(ctx context.Context) (bool, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.IsBootstrappedResponse, error) {
		return pd.IsBootstrapped(ctx, &pdpb.IsBootstrappedRequest{Header: c.header()})
	})
	if err != nil {
		return false, err
	}
	return res.GetBootstrapped(), check(res.GetHeader())
}

// Bootstrap makes store and region the cluster's first. ErrAlreadyBootstrapped means that the cluster was
// bootstrapped before, perhaps by an earlier attempt of the same call; GetRegionByID returns the first
// region.
func (c *Client) Bootstrap(ctx context.Context, store *metapb.Store, region *metapb.Region) error {
	return identified(ctx, c, func(ctx context.Context, pd pdpb.PDClient, o grpc.CallOption) (headed, error) {
		return pd.Bootstrap(ctx, &pdpb.BootstrapRequest{Header: c.header(), Store: store, Region: region}, o)
	})
}

// headed is an answer with a header.
type headed interface{ GetHeader() *pdpb.ResponseHeader }

// identified performs a call that describes this store, and reads what the answer says about it.
func identified(ctx context.Context, c *Client,
	do func(context.Context, pdpb.PDClient, grpc.CallOption) (headed, error),
) error {
	var answer metadata.MD
	res, err := call(c.identity.outgoing(ctx), c, func(ctx context.Context, pd pdpb.PDClient) (headed, error) {
		return do(ctx, pd, grpc.Header(&answer))
	})
	if err != nil {
		return err
	}
	return c.identity.received(answer, check(res.GetHeader()))
}

// PutStore registers a store or its new address, version or labels. A *registration.HeldError names a process
// that may still serve with the store's id, or at its address.
func (c *Client) PutStore(ctx context.Context, store *metapb.Store) error {
	return identified(ctx, c, func(ctx context.Context, pd pdpb.PDClient, o grpc.CallOption) (headed, error) {
		return pd.PutStore(ctx, &pdpb.PutStoreRequest{Header: c.header(), Store: store}, o)
	})
}

// GetStore returns a store's meta. It returns ErrStoreNotFound for an unknown store and ErrStoreTombstone for
// a removed one.
func (c *Client) GetStore(ctx context.Context, id uint64) (*metapb.Store, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.GetStoreResponse, error) {
		return pd.GetStore(ctx, &pdpb.GetStoreRequest{Header: c.header(), StoreId: id})
	})
	if err != nil {
		return nil, err
	}
	if h := res.GetHeader(); h.GetError().GetType() == pdpb.ErrorType_UNKNOWN &&
		strings.Contains(h.GetError().GetMessage(), "not found") {
		return nil, fmt.Errorf("%w: %d", ErrStoreNotFound, id)
	}
	if err := check(res.GetHeader()); err != nil {
		return nil, err
	}
	store := res.GetStore()
	switch {
	case store == nil:
		return nil, fmt.Errorf("%w: %d", ErrStoreNotFound, id)
	case store.GetState() == metapb.StoreState_Tombstone:
		return nil, fmt.Errorf("%w: %d", ErrStoreTombstone, id)
	}
	return store, nil
}

// GetAllStores returns all stores except removed ones.
func (c *Client) GetAllStores(ctx context.Context) ([]*metapb.Store, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.GetAllStoresResponse, error) {
		return pd.GetAllStores(ctx, &pdpb.GetAllStoresRequest{Header: c.header(), ExcludeTombstoneStores: true})
	})
	if err != nil {
		return nil, err
	}
	return res.GetStores(), check(res.GetHeader())
}

// StoreHeartbeat reports the store's state. ErrStoreTombstone means that the store was removed and should
// stop. A *registration.HeldError names the process that has replaced it.
func (c *Client) StoreHeartbeat(ctx context.Context, stats *pdpb.StoreStats) error {
	return identified(ctx, c, func(ctx context.Context, pd pdpb.PDClient, o grpc.CallOption) (headed, error) {
		return pd.StoreHeartbeat(ctx, &pdpb.StoreHeartbeatRequest{Header: c.header(), Stats: stats}, o)
	})
}

// Region is one region in the scheduler's view. Leader is nil if no leader has reported the region yet.
type Region struct {
	Meta    *metapb.Region
	Leader  *metapb.Peer
	Pending []*metapb.Peer
	Down    []*metapb.Peer
}

// ReportMinResolvedTS reports the timestamp at or below which no transaction commits on a store any more.
func (c *Client) ReportMinResolvedTS(ctx context.Context, storeID, ts uint64) error {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.ReportMinResolvedTsResponse, error) {
		return pd.ReportMinResolvedTS(ctx, &pdpb.ReportMinResolvedTsRequest{
			Header: c.header(), StoreId: storeID, MinResolvedTs: ts,
		})
	})
	if err != nil {
		return err
	}
	return check(res.GetHeader())
}

// GetRegion returns the region that contains a key, which has its stored form, and the region's leader; nil,
// nil, nil if the scheduler does not know the region. Until the region reports to this scheduler, the leader
// is a guess. ScanRegions returns only leaders that have reported.
func (c *Client) GetRegion(ctx context.Context, key []byte) (*metapb.Region, *metapb.Peer, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.GetRegionResponse, error) {
		return pd.GetRegion(ctx, &pdpb.GetRegionRequest{Header: c.header(), RegionKey: key})
	})
	if err != nil {
		return nil, nil, err
	}
	return res.GetRegion(), res.GetLeader(), check(res.GetHeader())
}

// GetRegionByID is like GetRegion, for the ID of a region.
func (c *Client) GetRegionByID(ctx context.Context, id uint64) (*metapb.Region, *metapb.Peer, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.GetRegionResponse, error) {
		return pd.GetRegionByID(ctx, &pdpb.GetRegionByIDRequest{Header: c.header(), RegionId: id})
	})
	if err != nil {
		return nil, nil, err
	}
	return res.GetRegion(), res.GetLeader(), check(res.GetHeader())
}

// ScanRegions returns at most limit regions (all if it is 0) that overlap [start, end), in key order; an
// empty end means the end of the key space.
func (c *Client) ScanRegions(ctx context.Context, start, end []byte, limit int) ([]Region, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.ScanRegionsResponse, error) {
		//nolint:staticcheck // BatchScanRegions does no more for one range
		return pd.ScanRegions(ctx, &pdpb.ScanRegionsRequest{
			Header: c.header(), StartKey: start, EndKey: end, Limit: int32(limit),
		})
	})
	if err != nil {
		return nil, err
	}
	if err := check(res.GetHeader()); err != nil {
		return nil, err
	}
	regions := make([]Region, 0, len(res.GetRegions()))
	for _, r := range res.GetRegions() {
		region := Region{Meta: r.GetRegion(), Pending: r.GetPendingPeers()}
		if r.GetLeader().GetId() != 0 {
			region.Leader = r.GetLeader()
		}
		for _, d := range r.GetDownPeers() {
			region.Down = append(region.Down, d.GetPeer())
		}
		regions = append(regions, region)
	}
	return regions, nil
}

// KeyspaceID returns the ID of a keyspace. The error is an *Error if there is none with this name, or if the
// client may not open it.
func (c *Client) KeyspaceID(ctx context.Context, name string) (uint32, error) {
	k, err := c.Keyspace(ctx, name)
	return k.GetId(), err
}

// Keyspace returns a keyspace, with the errors of KeyspaceID.
func (c *Client) Keyspace(ctx context.Context, name string) (*keyspacepb.KeyspaceMeta, error) {
	res, err := callOn(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (*keyspacepb.LoadKeyspaceResponse, error) {
		return keyspacepb.NewKeyspaceClient(conn).LoadKeyspace(ctx,
			&keyspacepb.LoadKeyspaceRequest{Header: c.header(), Name: name})
	})
	if err != nil {
		return nil, err
	}
	return res.GetKeyspace(), check(res.GetHeader())
}

// SetBarrier makes gc keep the versions that a reader at a timestamp or later needs, until ttl has passed,
// and returns the least barrier of all services. If that is above at, gc may already have deleted such
// versions.
func (c *Client) SetBarrier(ctx context.Context, service string, at uint64, ttl time.Duration) (uint64, error) {
	res, err := call(ctx, c, func(ctx context.Context, pd pdpb.PDClient) (*pdpb.UpdateServiceGCSafePointResponse, error) {
		return pd.UpdateServiceGCSafePoint(ctx, &pdpb.UpdateServiceGCSafePointRequest{
			Header: c.header(), ServiceId: []byte(service), TTL: int64(ttl / time.Second), SafePoint: at,
		})
	})
	if err != nil {
		return 0, err
	}
	return res.GetMinSafePoint(), check(res.GetHeader())
}
