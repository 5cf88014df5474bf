package server

import "strings"

// methodRule determines who may call a gRPC method while grants are enforced.
type methodRule uint8

const (
	// adminsOnly is the rule of every method that is not in the table, such as those of etcd.
	adminsOnly methodRule = iota
	// membersOnly is for requests that stores send. With them, anyone could make the scheduler forget where the
	// data is.
	membersOnly
	// anyone is for requests with which clients find regions and get timestamps. The methods for keyspaces and
	// ScatterRegion check the caller themselves.
	anyone
)

// methodRules has the rule of each method.
var methodRules = func() map[string]methodRule {
	rules := make(map[string]methodRule)
	for rule, services := range map[methodRule]map[string]string{ // order-free: each method occurs once
		membersOnly: {
			"pdpb.PD": `Bootstrap PutStore StoreHeartbeat RegionHeartbeat ReportBuckets AskSplit AskBatchSplit ReportSplit
				ReportBatchSplit ReportMinResolvedTS SyncRegions SyncMaxTS`,
		},
		anyone: {
			"pdpb.PD": `GetMembers GetClusterInfo GetClusterConfig IsBootstrapped IsSnapshotRecovering Tso GetMinTS
				GetDCLocationInfo GetExternalTimestamp GetRegion GetPrevRegion GetRegionByID QueryRegion ScanRegions
				BatchScanRegions GetStore GetAllStores GetOperator GetGCState GetAllKeyspacesGCStates GetGCSafePoint
				GetGCSafePointV2 GetAllGCSafePointV2 WatchGCSafePointV2 ScatterRegion`,
			"keyspacepb.Keyspace":              "LoadKeyspace LoadKeyspaceByID GetAllKeyspaces WatchKeyspaces",
			"meta_storagepb.MetaStorage":       "Get Watch",
			"resource_manager.ResourceManager": "ListResourceGroups GetResourceGroup AcquireTokenBuckets",
			"etcdserverpb.Cluster":             "MemberList",
			"grpc.health.v1.Health":            "Check List Watch",
		},
		adminsOnly: {
			"pdpb.PD": `AllocID PutClusterConfig SplitRegions SplitAndScatterRegions LoadGlobalConfig
				StoreGlobalConfig WatchGlobalConfig SetExternalTimestamp UpdateGCSafePoint UpdateGCSafePointV2
				UpdateServiceGCSafePoint UpdateServiceSafePointV2 AdvanceGCSafePoint AdvanceTxnSafePoint SetGCBarrier
				DeleteGCBarrier SetGlobalGCBarrier DeleteGlobalGCBarrier`,
			"keyspacepb.Keyspace":              "UpdateKeyspaceState",
			"meta_storagepb.MetaStorage":       "Put Delete",
			"resource_manager.ResourceManager": "AddResourceGroup ModifyResourceGroup DeleteResourceGroup",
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
