package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// This file has the gRPC methods of transactions that read. Each is described in its file in kv/txn.

// KvGet implements tikvpb.TikvServer.
func (s *Server) KvGet(ctx context.Context, req *kvrpcpb.GetRequest) (*kvrpcpb.GetResponse, error) {
	return unary[*kvrpcpb.GetResponse](ctx, s, kvGet, req)
}

// KvBatchGet implements tikvpb.TikvServer.
func (s *Server) KvBatchGet(ctx context.Context, req *kvrpcpb.BatchGetRequest) (*kvrpcpb.BatchGetResponse, error) {
	return unary[*kvrpcpb.BatchGetResponse](ctx, s, kvBatchGet, req)
}

// KvScan implements tikvpb.TikvServer.
func (s *Server) KvScan(ctx context.Context, req *kvrpcpb.ScanRequest) (*kvrpcpb.ScanResponse, error) {
	if req.GetContext().GetTxnSource()&atomicpb.InPages != 0 {
		req.Context.TxnSource &^= atomicpb.InPages // only streams carry pages
	}
	return unary[*kvrpcpb.ScanResponse](ctx, s, kvScan, req)
}

// KvScanLock implements tikvpb.TikvServer.
func (s *Server) KvScanLock(ctx context.Context, req *kvrpcpb.ScanLockRequest) (*kvrpcpb.ScanLockResponse, error) {
	return unary[*kvrpcpb.ScanLockResponse](ctx, s, kvScanLock, req)
}

// MvccGetByKey implements tikvpb.TikvServer.
func (s *Server) MvccGetByKey(ctx context.Context, req *kvrpcpb.MvccGetByKeyRequest) (
	*kvrpcpb.MvccGetByKeyResponse, error,
) {
	return unary[*kvrpcpb.MvccGetByKeyResponse](ctx, s, mvccGetByKey, req)
}

// MvccGetByStartTs implements tikvpb.TikvServer.
func (s *Server) MvccGetByStartTs(ctx context.Context, req *kvrpcpb.MvccGetByStartTsRequest) (
	*kvrpcpb.MvccGetByStartTsResponse, error,
) {
	return unary[*kvrpcpb.MvccGetByStartTsResponse](ctx, s, mvccGetByStartTs, req)
}
