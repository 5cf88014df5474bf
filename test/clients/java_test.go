//go:build e2e

package clients

import (
	"errors"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// java is client-java. It reads pages of 10,240 rows.
func java(w *wire) *client {
	return &client{
		wire: w, name: "Java", page: 10240, gets: true,
		final:   func(e *errorpb.Error) bool { return e.RaftEntryTooLarge != nil || e.KeyNotInRegion != nil },
		resolve: checkStatus,
		prewrite: func(r *kvrpcpb.PrewriteRequest) {
			r.TxnSize, r.MinCommitTs = 16, r.StartVersion
		},
	}
}

// checkStatus asks for the outcome of a lock's transaction on its primary key. It waits for the prewrite of
// that key until the lock has expired.
func checkStatus(c *client, l *kvrpcpb.LockInfo, version uint64) (alive bool, err error) {
	now, err := c.timestamp()
	if err != nil {
		return false, err
	}
	for try, create := 0, false; try < attempts; try++ {
		resp, _, err := send(c, string(l.PrimaryLock), tikvpb.TikvClient.KvCheckTxnStatus,
			func(at *place) *kvrpcpb.CheckTxnStatusRequest {
				return &kvrpcpb.CheckTxnStatusRequest{
					Context: at.context, PrimaryKey: l.PrimaryLock, LockTs: l.LockVersion, CallerStartTs: version,
					CurrentTs: now, RollbackIfNotExist: create,
				}
			})
		if resp.GetError().GetTxnNotFound() != nil {
			create = now>>18 >= l.LockVersion>>18+l.LockTtl
			backOff(try)
			continue
		}
		if err = errorOf(resp.GetError(), err); err != nil || resp.LockTtl > 0 {
			return true, err
		}
		return false, c.resolveRegion(l, resp.CommitVersion)
	}
	return false, errors.New("the transaction of a lock is not found")
}
