package txn

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Command returns the command that performs a request of a transaction. It returns nil for any other request.
// Each kind of request has one line here.
func Command(r *request.Rules, req request.Request) request.Command {
	switch q := req.(type) {
	case *kvrpcpb.GetRequest:
		if q.Context.GetTxnSource() == atomicpb.OnlyVersion {
			return kvCheckVersion{newGet(r, q)}
		}
		return newGet(r, q)
	case *kvrpcpb.BatchGetRequest:
		return kvBatchGet{reading{r}, q, false}
	case *kvrpcpb.ScanRequest:
		return newScan(r, q)
	case *kvrpcpb.PrewriteRequest:
		return kvPrewrite{writing{r}, q, request.KeysOf(q.Mutations), 0}
	case *kvrpcpb.RawCoprocessorRequest:
		if q.CoprName == atomicpb.QueueName {
			return newQueue(q)
		}
		return newAtomic(r, q)
	case *kvrpcpb.CommitRequest:
		return kvCommit{writing{r}, q}
	case *kvrpcpb.PessimisticLockRequest:
		return kvPessimisticLock{writing{r}, q, keys.MaxTimestamp}
	case *kvrpcpb.PessimisticRollbackRequest:
		return kvPessimisticRollback{writing{r}, q, nil}
	case *kvrpcpb.BatchRollbackRequest:
		return kvBatchRollback{writing{r}, q}
	case *kvrpcpb.CheckTxnStatusRequest:
		return kvCheckTxnStatus{writing{r}, q}
	case *kvrpcpb.CheckSecondaryLocksRequest:
		return kvCheckSecondaryLocks{writing{r}, q}
	case *kvrpcpb.TxnHeartBeatRequest:
		return kvTxnHeartBeat{writing{r}, q}
	case *kvrpcpb.CleanupRequest:
		return kvCleanup{writing{r}, q}
	case *kvrpcpb.ResolveLockRequest:
		return kvResolveLock{writing{r}, q}
	case *kvrpcpb.ScanLockRequest:
		return kvScanLock{reading{r}, q}
	case *kvrpcpb.DeleteRangeRequest:
		return kvDeleteRange(q)
	case *GCPageRequest:
		return kvGC{writing{r}, q}
	case *SaveLocksRequest:
		return kvSaveLocks{writing{r}}
	case *kvrpcpb.MvccGetByKeyRequest:
		return mvccGetByKey{reading{r}, q}
	case *kvrpcpb.MvccGetByStartTsRequest:
		return mvccGetByStartTs{reading{r}, q}
	}
	return nil
}

// reading is the part that commands without writes share.
type reading struct{ *request.Rules }
