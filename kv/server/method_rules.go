package server

import "strings"

// methodRule determines who may call a gRPC method while grants are enforced, and whether the audit trail
// records its calls.
type methodRule uint8

const (
	// adminsOnly is the rule of every method that is not in the table.
	adminsOnly methodRule = iota
	// membersOnly is for requests that stores and schedulers send. With them, anyone could change or read the
	// data of every region.
	membersOnly
	// byKeys means that the caller needs a grant for the keys of each command. The method checks them.
	byKeys
	// anyone is for requests without keys and without consequences.
	anyone
)

// routine is the flag of methods that copy, load or delete whole ranges, or change regions. A caller gets one
// record a minute. The commands that delete a range are recorded when they are admitted.
const routine methodRule = 1 << 4

// callers returns the rule without its flag.
func (r methodRule) callers() methodRule { return r &^ routine }

// methodRules has the rule of each method.
var methodRules = func() map[string]methodRule {
	rules := make(map[string]methodRule)
	for rule, services := range map[methodRule]map[string]string{ // order-free: each method occurs once
		membersOnly: {
			"tikvpb.Tikv":       "Raft BatchRaft Snapshot TabletSnapshot CheckLeader ReadIndex",
			"deadlock.Deadlock": "Detect GetWaitForEntries",
			"shoal.GC":          "ResolvedRanges",
		},
		byKeys: {
			"tikvpb.Tikv": `BatchCommands
				RawGet RawBatchGet RawPut RawBatchPut RawDelete RawBatchDelete RawScan RawDeleteRange RawBatchScan
				RawChecksum RawCompareAndSwap RawGetKeyTTL
				KvGet KvBatchGet KvScan KvPrewrite KvCommit KvPessimisticLock KVPessimisticRollback KvBatchRollback KvCleanup
				KvTxnHeartBeat KvCheckTxnStatus KvCheckSecondaryLocks KvScanLock KvResolveLock KvDeleteRange
				MvccGetByKey MvccGetByStartTs RawCoprocessor`,
			"cdcpb.ChangeData": "EventFeed EventFeedV2",
		},
		byKeys | routine: {
			"tikvpb.Tikv":            "UnsafeDestroyRange SplitRegion",
			"import_sstpb.ImportSST": "RawWrite Write Ingest MultiIngest",
		},
		adminsOnly | routine: {"shoal.Backup": "Read Sum", "shoal.Fence": "Heartbeat"},
		anyone: {
			"tikvpb.Tikv":            "IsAlive GetStoreSafeTS GetHealthFeedback",
			"import_sstpb.ImportSST": "SwitchMode GetMode",
			"grpc.health.v1.Health":  "Check List Watch",
		},
		adminsOnly: {
			// The server does not have these methods yet.
			"tikvpb.Tikv": `BatchCoprocessor BroadcastTxnStatus CancelDisaggTask CancelMPPTask CheckLockObserver Compact
				Coprocessor CoprocessorStream DelegateCoprocessor DispatchMPPTask EstablishDisaggTask EstablishMPPConnection
				FetchDisaggPages GetDisaggConfig GetEstimateTiCICount GetLockWaitHistory GetLockWaitInfo GetTiFlashSystemTable
				KvBufferBatchGet KvFlashbackToVersion KvFlush KvGC KvImport KvPrepareFlashbackToVersion PhysicalScanLock
				RegisterLockObserver RemoveLockObserver ReportMPPTaskStatus tryAddLock tryMarkDelete`,
			"import_sstpb.ImportSST": `AddForcePartitionRange Apply BatchDownload BatchDownloadLatestMVCC ClearFiles Compact
				Download DuplicateDetect RemoveForcePartitionRange SetDownloadSpeedLimit SuspendImportRPC Upload`,
		},
	} {
		for service, names := range services {
			for _, name := range strings.Fields(names) {
				rules["/"+service+"/"+name] = rule
			}
		}
	}
	return rules
}()
