package server

import (
	"cmp"
	"context"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/gc"
)

// All keys of an asynchronous commit decide its outcome together, and TiKV's clients for Rust, Python and
// Java cannot determine that outcome. Their reads wait or fail at the expired lock of such a commit's primary
// key. The gc of the client for Rust does examine the other keys, but commits although one region has no
// lock, and at too low a timestamp.
//
// T35: so a store shows such a lock to none of them. It ends the transaction itself, and answers with the
// outcome. These clients make a gRPC call for each request, and that identifies them even behind a proxy
// that replaces their user-agent. A client that could resolve the lock loses nothing if it is treated alike.

// endAsyncCommit returns the answer to a single call. If resp has the expired primary lock of an
// asynchronous commit, endAsyncCommit ends the transaction, and performs the request again.
func (s *Server) endAsyncCommit(ctx context.Context, r *received, resp request.Response) request.Response {
	l, now := expiredAsyncLock(r.req, resp)
	if l == nil || s.deps.Sweep == nil {
		return resp
	}
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	err := s.runSweep(ctx, gc.NewTransactionSweep(l.LockVersion, now, l.Key, append(slices.Clip(l.Key), 0)))
	if t := s.renew(r); err != nil {
		t.Refuse(err)
	}
	return s.perform(ctx, r)
}

// expiredAsyncLock examines the response to a CheckTxnStatus or a Cleanup. If it has the lock of an
// asynchronous commit that had expired at the caller's timestamp, expiredAsyncLock returns that lock and that
// timestamp. Otherwise it returns nil.
func expiredAsyncLock(req request.Request, resp request.Response) (l *kvrpcpb.LockInfo, now uint64) {
	switch q := req.(type) {
	case *kvrpcpb.CheckTxnStatusRequest:
		if q.Context.GetTxnSource() != atomicpb.OfSweep {
			l, now = resp.(*kvrpcpb.CheckTxnStatusResponse).LockInfo, q.CurrentTs
		}
	case *kvrpcpb.CleanupRequest:
		l, now = resp.(*kvrpcpb.CleanupResponse).Error.GetLocked(), cmp.Or(q.CurrentTs, keys.MaxTimestamp)
	}
	if !l.GetUseAsyncCommit() || keys.Physical(l.LockVersion)+l.LockTtl >= keys.Physical(now) {
		return nil, 0
	}
	return l, now
}
