package server

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/registration"
)

// docs/internals/extending.md#raw-command lists the steps for a new request.
//
// Only the point reads and blind writes that clients send most are decoded by hand and gathered
// (batch_request.go, batch_read.go, batch_write.go).

// method is a supported request.
type method uint8

const (
	otherMethod method = iota
	rawGet
	rawBatchGet
	rawPut
	rawBatchPut
	rawDelete
	rawBatchDelete
	rawScan
	rawDeleteRange
	rawBatchScan
	rawChecksum
	rawCompareAndSwap
	rawGetKeyTTL
	splitRegion

	kvGet
	kvBatchGet
	kvScan
	kvPrewrite
	kvCommit
	kvAtomic
	kvQueue    // only for received.kind
	kvValidate // likewise
	kvPessimisticLock
	kvPessimisticRollback
	kvBatchRollback
	kvCleanup
	kvTxnHeartBeat
	kvCheckTxnStatus
	kvCheckSecondaryLocks
	kvScanLock
	kvResolveLock
	kvDeleteRange
	mvccGetByKey
	mvccGetByStartTs
	unsafeDestroyRange
	numMethods
)

// methods describes each method.
var methods = [numMethods]struct {
	// name is the value of the label "type" that TiKV's dashboards use.
	name string
	// data is the kind of data that the method reads or writes.
	data registration.Data
	// writes is set if the method can change data.
	writes bool
	// field is the number of the method's message, which is the same in tikvpb.BatchCommandsRequest_Request and
	// in its Response. It is 0 if streams do not carry the method.
	field protowire.Number
	// request returns an empty request, for a method that streams carry.
	request func() message
}{
	otherMethod:           {"other", rawData, reads, 0, nil},
	rawGet:                {"raw_get", rawData, reads, 13, as[kvrpcpb.RawGetRequest]},
	rawBatchGet:           {"raw_batch_get", rawData, reads, 14, as[kvrpcpb.RawBatchGetRequest]},
	rawPut:                {"raw_put", rawData, writes, 15, as[kvrpcpb.RawPutRequest]},
	rawBatchPut:           {"raw_batch_put", rawData, writes, 16, as[kvrpcpb.RawBatchPutRequest]},
	rawDelete:             {"raw_delete", rawData, writes, 17, as[kvrpcpb.RawDeleteRequest]},
	rawBatchDelete:        {"raw_batch_delete", rawData, writes, 18, as[kvrpcpb.RawBatchDeleteRequest]},
	rawScan:               {"raw_scan", rawData, reads, 19, as[kvrpcpb.RawScanRequest]},
	rawDeleteRange:        {"raw_delete_range", rawData, writes, 20, as[kvrpcpb.RawDeleteRangeRequest]},
	rawBatchScan:          {"raw_batch_scan", rawData, reads, 21, as[kvrpcpb.RawBatchScanRequest]},
	rawChecksum:           {"raw_checksum", rawData, reads, 0, nil},
	rawCompareAndSwap:     {"raw_compare_and_swap", rawData, writes, 0, nil},
	rawGetKeyTTL:          {"raw_get_key_ttl", rawData, reads, 0, nil},
	splitRegion:           {"split_region", rawData, reads, 0, nil},
	kvGet:                 {"kv_get", txnData, reads, 1, as[kvrpcpb.GetRequest]},
	kvBatchGet:            {"kv_batch_get", txnData, reads, 7, as[kvrpcpb.BatchGetRequest]},
	kvScan:                {"kv_scan", txnData, reads, 2, as[kvrpcpb.ScanRequest]},
	kvPrewrite:            {"kv_prewrite", txnData, writes, 3, as[kvrpcpb.PrewriteRequest]},
	kvCommit:              {"kv_commit", txnData, writes, 4, as[kvrpcpb.CommitRequest]},
	kvAtomic:              {"kv_atomic", txnData, writes, 34, as[kvrpcpb.RawCoprocessorRequest]},
	kvQueue:               {"kv_queue", txnData, writes, 0, nil},
	kvValidate:            {"kv_validate", txnData, reads, 0, nil},
	kvPessimisticLock:     {"kv_pessimistic_lock", txnData, writes, 23, as[kvrpcpb.PessimisticLockRequest]},
	kvPessimisticRollback: {"kv_pessimistic_rollback", txnData, writes, 24, as[kvrpcpb.PessimisticRollbackRequest]},
	kvBatchRollback:       {"kv_batch_rollback", txnData, writes, 8, as[kvrpcpb.BatchRollbackRequest]},
	kvCleanup:             {"kv_cleanup", txnData, writes, 6, as[kvrpcpb.CleanupRequest]},
	kvTxnHeartBeat:        {"kv_txn_heart_beat", txnData, writes, 26, as[kvrpcpb.TxnHeartBeatRequest]},
	kvCheckTxnStatus:      {"kv_check_txn_status", txnData, writes, 25, as[kvrpcpb.CheckTxnStatusRequest]},
	kvCheckSecondaryLocks: {"kv_check_secondary_locks", txnData, writes, 33, as[kvrpcpb.CheckSecondaryLocksRequest]},
	kvScanLock:            {"kv_scan_lock", txnData, reads, 9, as[kvrpcpb.ScanLockRequest]},
	kvResolveLock:         {"kv_resolve_lock", txnData, writes, 10, as[kvrpcpb.ResolveLockRequest]},
	kvDeleteRange:         {"kv_delete_range", txnData, writes, 12, as[kvrpcpb.DeleteRangeRequest]},
	mvccGetByKey:          {"mvcc_get_by_key", txnData, reads, 0, nil},
	mvccGetByStartTs:      {"mvcc_get_by_start_ts", txnData, reads, 0, nil},
	unsafeDestroyRange:    {"unsafe_destroy_range", txnData, writes, 0, nil},
}

// countsAsWrite reports whether the usage counts a method among the writes. A request for the turn at a key
// needs the right to write, but changes nothing.
func (m method) countsAsWrite() bool { return methods[m].writes && m != kvQueue }

// The columns of methods.
const (
	rawData, txnData = registration.RawData, registration.TxnData
	reads, writes    = false, true
)

// as returns an empty request.
func as[T any, R interface {
	*T
	message
}]() message {
	return R(new(T))
}

// message is a request that can be decoded.
type message interface {
	request.Request
	Unmarshal(data []byte) error
}

// methodOf returns the method of a field of tikvpb.BatchCommandsRequest_Request, or otherMethod.
func methodOf(field protowire.Number) method {
	if int(field) < len(methodsByField) {
		return methodsByField[field]
	}
	return otherMethod
}

var methodsByField = func() (of [64]method) {
	for m := range numMethods {
		of[methods[m].field] = m
	}
	of[0] = otherMethod // streams do not carry these
	return of
}()
