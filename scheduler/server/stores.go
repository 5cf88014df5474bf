package server

import (
	"context"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/replication_modepb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/wire"
)

// PutStore registers a store, or updates its address, version or labels when it comes back.
func (s *service) PutStore(ctx context.Context, req *pdpb.PutStoreRequest) (*pdpb.PutStoreResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.PutStoreResponse{Header: h}, nil
	}
	if req.GetStore() == nil {
		return nil, status.Error(codes.Unknown, "invalid put store command")
	}
	self, err := described(ctx)
	if err != nil {
		return nil, err
	}
	err = t.sequencer.change(func(at machine.Now) (*machine.Save, error) {
		return t.machine.PutStore(req.Store, self,
			at)
	})
	if err := tellHolder(ctx, err); err != nil {
		return nil, err
	}
	if err != nil {
		h, err := t.refused(err)
		return &pdpb.PutStoreResponse{Header: h}, err
	}
	if err := t.sendCluster(ctx, 0); err != nil {
		return nil, err
	}
	return &pdpb.PutStoreResponse{Header: t.header(), ReplicationStatus: &replication_modepb.ReplicationStatus{}}, nil
}

// GetStore returns one store, also if it is a tombstone.
func (s *service) GetStore(_ context.Context, req *pdpb.GetStoreRequest) (*pdpb.GetStoreResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.GetStoreResponse{Header: h}, nil
	}
	store := readRoutes(t, func(p *cluster.Cluster) *cluster.Store { return p.Store(req.GetStoreId()) })
	if store == nil {
		message := fmt.Sprintf(errtext.InvalidStoreID, req.GetStoreId())
		return &pdpb.GetStoreResponse{Header: t.failed(pdpb.ErrorType_UNKNOWN, message)}, nil
	}
	return &pdpb.GetStoreResponse{Header: t.header(), Store: announced(store), Stats: wire.StoreStats(store.Stats)}, nil
}

// GetAllStores returns the stores by id.
func (s *service) GetAllStores(_ context.Context, req *pdpb.GetAllStoresRequest) (*pdpb.GetAllStoresResponse, error) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if h := t.needsBootstrap(); h != nil {
		return &pdpb.GetAllStoresResponse{Header: h}, nil
	}
	res := &pdpb.GetAllStoresResponse{Header: t.header()}
	for _, store := range t.stores() {
		if req.GetExcludeTombstoneStores() && store.Meta.State == metapb.StoreState_Tombstone {
			continue
		}
		res.Stores = append(res.Stores, announced(store))
	}
	return res, nil
}

// announced returns a store in the form for other stores, which read the label for its TTL mode when they
// join.
func announced(s *cluster.Store) *metapb.Store { return registration.MarkTTL(s.Meta, s.Self.TTL) }

func (t *term) stores() []*cluster.Store {
	return readRoutes(t, (*cluster.Cluster).Stores)
}

// StoreHeartbeat processes a store's report and returns the cluster's version.
func (s *service) StoreHeartbeat(ctx context.Context, req *pdpb.StoreHeartbeatRequest) (*pdpb.StoreHeartbeatResponse,
	error,
) {
	t, err := s.leads(req.GetHeader())
	if err != nil {
		return nil, err
	}
	if req.GetStats() == nil {
		return nil, status.Errorf(codes.Unknown, "invalid store heartbeat command, but %v", req)
	}
	self, err := described(ctx)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	err = t.sequencer.report(func(at machine.Now) (*machine.Save, error) {
		return t.machine.StoreHeartbeat(req.Stats.StoreId, wire.Stats(req.Stats), self, at)
	})
	if err := tellHolder(ctx, err); err != nil {
		return nil, err
	}
	if err != nil {
		h, err := t.refused(err)
		return &pdpb.StoreHeartbeatResponse{Header: h}, err
	}
	if err := t.sendCluster(ctx, req.Stats.StoreId); err != nil {
		return nil, err
	}
	s.history.report(history.Report{
		At: t.clocks.Wall(), Store: req.Stats.StoreId, Start: self.Start(), Disk: req.Stats.UsedSize, Activity: self.Activity,
	})
	t.metrics.StoreHeartbeat(req.Stats.StoreId, began)
	return &pdpb.StoreHeartbeatResponse{
		Header:            t.header(),
		ReplicationStatus: &replication_modepb.ReplicationStatus{},
		ClusterVersion:    read(t, (*cluster.Cluster).Version),
	}, nil
}
