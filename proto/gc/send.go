package gc

import (
	"context"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// In returns the request with the context of a region.
func (r *Request) In(region *kvrpcpb.Context) any {
	switch q := r.Body.(type) {
	case *kvrpcpb.ScanLockRequest:
		q.Context = region
	case *kvrpcpb.CheckTxnStatusRequest:
		marked := *region
		marked.TxnSource = atomicpb.OfSweep
		q.Context = &marked
	case *kvrpcpb.CheckSecondaryLocksRequest:
		q.Context = region
	case *kvrpcpb.PessimisticRollbackRequest:
		q.Context = region
	case *kvrpcpb.ResolveLockRequest:
		q.Context = region
	}
	return r.Body
}

// Send sends the request to a region's leader.
func (r *Request) Send(ctx context.Context, store tikvpb.TikvClient, region *kvrpcpb.Context) (Response, error) {
	switch q := r.In(region).(type) {
	case *kvrpcpb.ScanLockRequest:
		return store.KvScanLock(ctx, q)
	case *kvrpcpb.CheckTxnStatusRequest:
		return store.KvCheckTxnStatus(ctx, q)
	case *kvrpcpb.CheckSecondaryLocksRequest:
		return store.KvCheckSecondaryLocks(ctx, q)
	case *kvrpcpb.PessimisticRollbackRequest:
		return store.KVPessimisticRollback(ctx, q)
	case *kvrpcpb.ResolveLockRequest:
		return store.KvResolveLock(ctx, q)
	}
	return nil, errors.Errorf("a sweep sends no %T", r.Body)
}
