package txn

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/txn/mvcc"
)

// kvTxnHeartBeat extends the TTL of a transaction's lock on its primary key. It never shortens it.
type kvTxnHeartBeat struct {
	writing
	req *kvrpcpb.TxnHeartBeatRequest
}

func (c kvTxnHeartBeat) Needs() (request.Needs, error) {
	needs, err := c.needs([][]byte{c.req.PrimaryLock}, c.req.StartVersion)
	needs.Newest = request.Newest(needs.Newest, c.req.MinCommitTs)
	return needs, err
}

func (c kvTxnHeartBeat) Execute(_ context.Context, snap storage.Snapshot, _ time.Time) (request.Result, error) {
	var ttl uint64
	writes, refused, err := c.write(snap, c.req.StartVersion, func(t *mvcc.Txn) error {
		key, err := encodeKey(snap.Region(), c.req.PrimaryLock)
		if err != nil {
			return err
		}
		l, err := t.Lock(key)
		if err != nil {
			return err
		}
		if l == nil || l.StartTS != t.StartTS {
			return txnNotFound(t.StartTS, c.req.PrimaryLock)
		}
		if ttl = min(c.req.AdviseLockTtl, request.MaxLockTTL); l.TTL < ttl {
			l.TTL = ttl
			t.RewriteLock(key, l)
		}
		ttl = request.LockTTL(l)
		return nil
	})
	return request.Result{Writes: writes, Response: &kvrpcpb.TxnHeartBeatResponse{LockTtl: ttl, Error: refused}}, err
}

func (kvTxnHeartBeat) Fail(f request.Failure) request.Response {
	return &kvrpcpb.TxnHeartBeatResponse{RegionError: f.Region, Error: f.KeyError()}
}
