package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// This file has the gRPC methods of transactions that write. Each is described in its file in kv/txn.

// KvPrewrite implements tikvpb.TikvServer.
func (s *Server) KvPrewrite(ctx context.Context, req *kvrpcpb.PrewriteRequest) (*kvrpcpb.PrewriteResponse, error) {
	return unary[*kvrpcpb.PrewriteResponse](ctx, s, kvPrewrite, req)
}

// KvCommit implements tikvpb.TikvServer.
func (s *Server) KvCommit(ctx context.Context, req *kvrpcpb.CommitRequest) (*kvrpcpb.CommitResponse, error) {
	return unary[*kvrpcpb.CommitResponse](ctx, s, kvCommit, req)
}

// RawCoprocessor implements tikvpb.TikvServer. Its plugins are the commands of package atomicpb.
func (s *Server) RawCoprocessor(ctx context.Context, req *kvrpcpb.RawCoprocessorRequest) (
	*kvrpcpb.RawCoprocessorResponse, error,
) {
	return unary[*kvrpcpb.RawCoprocessorResponse](ctx, s, kvAtomic, req)
}

// KvPessimisticLock implements tikvpb.TikvServer.
func (s *Server) KvPessimisticLock(ctx context.Context, req *kvrpcpb.PessimisticLockRequest) (
	*kvrpcpb.PessimisticLockResponse, error,
) {
	return unary[*kvrpcpb.PessimisticLockResponse](ctx, s, kvPessimisticLock, req)
}

// KVPessimisticRollback implements tikvpb.TikvServer.
func (s *Server) KVPessimisticRollback(ctx context.Context, req *kvrpcpb.PessimisticRollbackRequest) (
	*kvrpcpb.PessimisticRollbackResponse, error,
) {
	return unary[*kvrpcpb.PessimisticRollbackResponse](ctx, s, kvPessimisticRollback, req)
}

// KvBatchRollback implements tikvpb.TikvServer.
func (s *Server) KvBatchRollback(ctx context.Context, req *kvrpcpb.BatchRollbackRequest) (
	*kvrpcpb.BatchRollbackResponse, error,
) {
	return unary[*kvrpcpb.BatchRollbackResponse](ctx, s, kvBatchRollback, req)
}

// KvCleanup implements tikvpb.TikvServer.
func (s *Server) KvCleanup(ctx context.Context, req *kvrpcpb.CleanupRequest) (*kvrpcpb.CleanupResponse, error) {
	return unary[*kvrpcpb.CleanupResponse](ctx, s, kvCleanup, req)
}

// KvTxnHeartBeat implements tikvpb.TikvServer.
func (s *Server) KvTxnHeartBeat(ctx context.Context, req *kvrpcpb.TxnHeartBeatRequest) (
	*kvrpcpb.TxnHeartBeatResponse, error,
) {
	return unary[*kvrpcpb.TxnHeartBeatResponse](ctx, s, kvTxnHeartBeat, req)
}

// KvCheckTxnStatus implements tikvpb.TikvServer.
func (s *Server) KvCheckTxnStatus(ctx context.Context, req *kvrpcpb.CheckTxnStatusRequest) (
	*kvrpcpb.CheckTxnStatusResponse, error,
) {
	return unary[*kvrpcpb.CheckTxnStatusResponse](ctx, s, kvCheckTxnStatus, req)
}

// KvCheckSecondaryLocks implements tikvpb.TikvServer.
func (s *Server) KvCheckSecondaryLocks(ctx context.Context, req *kvrpcpb.CheckSecondaryLocksRequest) (
	*kvrpcpb.CheckSecondaryLocksResponse, error,
) {
	return unary[*kvrpcpb.CheckSecondaryLocksResponse](ctx, s, kvCheckSecondaryLocks, req)
}

// KvResolveLock implements tikvpb.TikvServer.
func (s *Server) KvResolveLock(ctx context.Context, req *kvrpcpb.ResolveLockRequest) (
	*kvrpcpb.ResolveLockResponse, error,
) {
	return unary[*kvrpcpb.ResolveLockResponse](ctx, s, kvResolveLock, req)
}

// KvDeleteRange implements tikvpb.TikvServer.
func (s *Server) KvDeleteRange(ctx context.Context, req *kvrpcpb.DeleteRangeRequest) (
	*kvrpcpb.DeleteRangeResponse, error,
) {
	return unary[*kvrpcpb.DeleteRangeResponse](ctx, s, kvDeleteRange, req)
}
