package commands

import (
	"cmp"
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

// SweepBeforeAnswer examines the response to a single call. If it has the expired primary lock of an
// asynchronous commit, SweepBeforeAnswer returns the sweep that ends the transaction. The store must run it,
// and then perform the request again. If the result is nil, the store may send the response.
func SweepBeforeAnswer(req request.Request, resp request.Response) *gc.Sweep {
	l, now := primaryLock(req, resp)
	if !l.GetUseAsyncCommit() || keys.Physical(l.LockVersion)+l.LockTtl >= keys.Physical(now) {
		return nil
	}
	return gc.NewTransactionSweep(l.LockVersion, now, l.Key, append(slices.Clip(l.Key), 0))
}

// primaryLock returns the lock in the response to a client's CheckTxnStatus or Cleanup, or nil. now is the
// timestamp by which that client judges whether the lock has expired.
func primaryLock(req request.Request, resp request.Response) (l *kvrpcpb.LockInfo, now uint64) {
	switch q := req.(type) {
	case *kvrpcpb.CheckTxnStatusRequest:
		if q.Context.GetTxnSource() != atomicpb.OfSweep {
			return resp.(*kvrpcpb.CheckTxnStatusResponse).LockInfo, q.CurrentTs
		}
	case *kvrpcpb.CleanupRequest:
		return resp.(*kvrpcpb.CleanupResponse).Error.GetLocked(), cmp.Or(q.CurrentTs, keys.MaxTimestamp)
	}
	return nil, 0
}
