package server

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// described returns a store's description from the metadata of its request. Without one, the store has level
// 0.
func described(ctx context.Context) (registration.Store, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	self, err := registration.Decode[registration.Store](md.Get(registration.StoreHeader))
	if err != nil {
		return self, status.Error(codes.InvalidArgument, err.Error())
	}
	return self, nil
}

// sendCluster puts the information for every store into the header of the answer. reporter is the store
// whose heartbeat is answered, or 0.
func (t *term) sendCluster(ctx context.Context, reporter uint64) error {
	t.sequencer.mu.RLock()
	cluster := t.machine.ClusterLevel()
	cluster.IDBound, cluster.Collector = t.machine.IDBound(), t.machine.CollectedBy()
	cluster.CatchUp = t.machine.CatchUp(reporter)
	t.sequencer.mu.RUnlock()
	t.timestamps.desk.mu.RLock()
	cluster.Timestamp = t.timestamps.machine.Latest(t.now())
	cluster.TimeBound = t.timestamps.machine.Bound()
	t.timestamps.desk.mu.RUnlock()
	return grpc.SetHeader(ctx, metadata.Pairs(registration.ClusterHeader, registration.Encode(cluster)))
}

// tellHolder puts the current holder of the store's id or address into the header of a rejection.
func tellHolder(ctx context.Context, refusal error) error {
	var held *registration.HeldError
	var replaced *cluster.ReplacedError
	var holder registration.Holder
	switch {
	case errors.As(refusal, &held):
		holder = held.Holder
	case errors.As(refusal, &replaced):
		holder = replaced.Holder
	default:
		return nil
	}
	return grpc.SetHeader(ctx, metadata.Pairs(registration.HolderHeader, registration.Encode(holder)))
}
