package txn

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
)

// maxCommittingAge is the age of a transaction, in milliseconds, above which no request waits in the store
// for its locks. Its client has probably stopped, and each reader would wait without a gain.
const maxCommittingAge = 1000

// committing returns the key of a lock that will probably end within milliseconds, so that the transaction
// with the timestamp now should wait for it (request.Result.Committing). That is a prewritten lock of a
// small, recent and older transaction. It returns nil for any other error.
func committing(e *kvrpcpb.KeyError, now uint64) []byte {
	l := e.GetLocked()
	if l == nil || l.LockType == kvrpcpb.Op_PessimisticLock || l.TxnSize >= manyLocks || l.LockVersion >= now ||
		keys.Physical(now)-keys.Physical(l.LockVersion) >= min(l.LockTtl, maxCommittingAge) {
		return nil
	}
	return l.Key
}
