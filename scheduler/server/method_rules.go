package server

import "strings"

// methodRule determines who may call a gRPC method while grants are enforced, and whether the audit trail
// records its calls.
type methodRule uint8

const (
	// adminsOnly is the rule of every method that is not in the table, such as most of etcd's.
	adminsOnly methodRule = iota
	// membersOnly is for requests that stores send. With them, anyone could make the scheduler forget where the
	// data is.
	membersOnly
	// anyone is for requests with which clients find regions and get timestamps. The methods for keyspaces and
	// ScatterRegion check the caller themselves.
	anyone
)

// The flags for methods that change the cluster.
const (
	// change gives each call a record.
	change methodRule = 1 << (iota + 4)
	// routine is for calls that programs repeat. A caller gets one record a minute.
	routine
)

// callers returns the rule without its flags.
func (r methodRule) callers() methodRule { return r &^ (change | routine) }

// methodRules has the rule of each method.
var methodRules = func() map[string]methodRule {
	rules := make(map[string]methodRule)
	for rule, services := range map[methodRule]map[string]string{ // order-free: each method occurs once
		membersOnly: {
			"pdpb.PD": `StoreHeartbeat RegionHeartbeat ReportBuckets AskSplit AskBatchSplit ReportSplit
				ReportBatchSplit ReportMinResolvedTS SyncRegions SyncMaxTS`,
		},
		membersOnly | routine: {"pdpb.PD": "Bootstrap PutStore"},
		anyone | routine:      {"pdpb.PD": "ScatterRegion"},
		anyone: {
			"pdpb.PD": `GetMembers GetClusterInfo GetClusterConfig IsBootstrapped IsSnapshotRecovering Tso GetMinTS
				GetDCLocationInfo GetExternalTimestamp GetRegion GetPrevRegion GetRegionByID QueryRegion ScanRegions
				BatchScanRegions GetStore GetAllStores GetOperator GetGCState GetAllKeyspacesGCStates GetGCSafePoint
				GetGCSafePointV2 GetAllGCSafePointV2 WatchGCSafePointV2`,
			"keyspacepb.Keyspace":              "LoadKeyspace LoadKeyspaceByID GetAllKeyspaces WatchKeyspaces",
			"meta_storagepb.MetaStorage":       "Get Watch",
			"resource_manager.ResourceManager": "ListResourceGroups GetResourceGroup AcquireTokenBuckets",
			"etcdserverpb.Cluster":             "MemberList",
			"grpc.health.v1.Health":            "Check List Watch",
		},
		adminsOnly: {"pdpb.PD": "AllocID LoadGlobalConfig WatchGlobalConfig", "meta_storagepb.MetaStorage": "Put Delete"},
		adminsOnly | routine: {
			"pdpb.PD": `SplitRegions SplitAndScatterRegions StoreGlobalConfig SetExternalTimestamp UpdateGCSafePoint
				UpdateGCSafePointV2 UpdateServiceGCSafePoint UpdateServiceSafePointV2 AdvanceGCSafePoint AdvanceTxnSafePoint
				SetGCBarrier DeleteGCBarrier SetGlobalGCBarrier DeleteGlobalGCBarrier`,
			"etcdserverpb.KV":          "Compact",
			"etcdserverpb.Lease":       "LeaseRevoke", // it may be the lease of the leader
			"etcdserverpb.Maintenance": "Alarm Snapshot",
		},
		adminsOnly | change: {
			"pdpb.PD":                          "PutClusterConfig",
			"keyspacepb.Keyspace":              "UpdateKeyspaceState",
			"resource_manager.ResourceManager": "AddResourceGroup ModifyResourceGroup DeleteResourceGroup",
			"etcdserverpb.Cluster":             "MemberAdd MemberRemove MemberUpdate MemberPromote",
			"etcdserverpb.Maintenance":         "Defragment MoveLeader Downgrade",
			"etcdserverpb.Auth": `AuthEnable AuthDisable UserAdd UserDelete UserChangePassword UserGrantRole UserRevokeRole
				RoleAdd RoleDelete RoleGrantPermission RoleRevokePermission`,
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
