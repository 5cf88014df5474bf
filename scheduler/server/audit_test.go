package server_test

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	kvserver "github.com/shoal-kv/shoal/kv/server"
	kvstatus "github.com/shoal-kv/shoal/kv/server/status"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/scheduler/httpapi"
	"github.com/shoal-kv/shoal/scheduler/schedulertest"
	"github.com/shoal-kv/shoal/scheduler/server"
)

// unrecorded has the gRPC methods that need no audit record, by service: reads, ordinary writes of data, and
// the traffic between members. A new method fails TestEveryChangeIsRecorded until it is recorded or is here.
var unrecorded = map[string]string{
	"pdpb.PD": `GetMembers GetClusterInfo GetClusterConfig IsBootstrapped IsSnapshotRecovering Tso GetMinTS AllocID
		GetDCLocationInfo GetExternalTimestamp GetRegion GetPrevRegion GetRegionByID QueryRegion ScanRegions
		BatchScanRegions GetStore GetAllStores GetOperator GetGCState GetAllKeyspacesGCStates GetGCSafePoint
		GetGCSafePointV2 GetAllGCSafePointV2 WatchGCSafePointV2 LoadGlobalConfig WatchGlobalConfig
		StoreHeartbeat RegionHeartbeat ReportBuckets AskSplit AskBatchSplit ReportSplit ReportBatchSplit
		ReportMinResolvedTS`,
	"keyspacepb.Keyspace":              "LoadKeyspace LoadKeyspaceByID GetAllKeyspaces WatchKeyspaces",
	"meta_storagepb.MetaStorage":       "Get Watch",
	"resource_manager.ResourceManager": "ListResourceGroups GetResourceGroup AcquireTokenBuckets",
	"grpc.health.v1.Health":            "Check List Watch",
	"etcdserverpb.KV":                  "Range",
	"etcdserverpb.Watch":               "Watch",
	"etcdserverpb.Lease":               "LeaseGrant LeaseKeepAlive LeaseTimeToLive LeaseLeases",
	"etcdserverpb.Cluster":             "MemberList",
	"etcdserverpb.Maintenance":         "Status Hash HashKV",
	"etcdserverpb.Auth":                "AuthStatus Authenticate UserGet UserList RoleGet RoleList",
	"v3electionpb.Election":            "Leader Observe",
	"tikvpb.Tikv": `Raft BatchRaft Snapshot CheckLeader ReadIndex IsAlive GetStoreSafeTS GetHealthFeedback BatchCommands
		RawGet RawBatchGet RawPut RawBatchPut RawDelete RawBatchDelete RawScan RawBatchScan RawChecksum
		RawCompareAndSwap RawGetKeyTTL KvGet KvBatchGet KvScan KvPrewrite KvCommit KvPessimisticLock
		KVPessimisticRollback KvBatchRollback KvCleanup KvTxnHeartBeat KvCheckTxnStatus KvCheckSecondaryLocks
		KvScanLock KvResolveLock MvccGetByKey MvccGetByStartTs GetLockWaitInfo RawCoprocessor`,
	"shoal.GC":               "ResolvedRanges",
	"deadlock.Deadlock":      "Detect GetWaitForEntries",
	"cdcpb.ChangeData":       "EventFeed EventFeedV2",
	"import_sstpb.ImportSST": "SwitchMode GetMode", // the mode has no effect
}

// The test asks a scheduler and a store for their methods and routes, requests each that may change
// something, and requires its record.
func TestEveryChangeIsRecorded(t *testing.T) {
	logger, err := log.New(log.Default())
	require.NoError(t, err)
	defer logger.Close()
	cfg := schedulertest.Config(t)
	cfg.LogLevel, cfg.RecentLog = logger.Level, logger.Recent
	s := schedulertest.Start(t, cfg)
	store := startStore(t, s, logger)
	statusURL := "http://" + store.StatusAddr()

	requireRecords(t, statusURL, callChanges(t, store.Addr(), storeServices(t))...)
	requireRecords(t, statusURL, sendChanges(t, statusURL, storeRoutes(), kvstatus.Classes())...)
	own := s.ClientURL() + api.OwnPrefix
	requireRecords(t, own, callChanges(t, strings.TrimPrefix(s.ClientURL(), "http://"), s.Services())...)
	requireRecords(t, own, sendChanges(t, s.ClientURL(), s.Routes(), httpapi.Classes())...)
}

func startStore(t *testing.T, s *server.Server, logger *log.Logger) *node.Node {
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, rpc.Security{}) }
	scheduler, err := client.New(t.Context(), []string{s.ClientURL()}, dial, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(scheduler.Close)
	cfg := config.NewTestConfig()
	cfg.Storage.Engine, cfg.Storage.DataDir, cfg.Storage.APIVersion = config.EnginePebble, t.TempDir(), 2
	cfg.Server.Addr, cfg.Server.StatusAddr = "127.0.0.1:0", "127.0.0.1:0"
	store, err := node.Start(t.Context(), cfg, scheduler, zap.NewNop(), prometheus.NewRegistry(),
		node.WithLogLevel(logger.Level))
	require.NoError(t, err)
	t.Cleanup(store.Close)
	return store
}

func storeServices(t *testing.T) map[string]grpc.ServiceInfo {
	g := kvserver.NewGRPC(kvserver.NewServer(nil, kvserver.Dependencies{}), kvserver.GRPCConfig{})
	defer g.Stop(t.Context())
	return g.Services()
}

// storeRoutes returns the routes of a status server that has all its options.
func storeRoutes() []string {
	o := kvstatus.Options{Metrics: prometheus.NewRegistry(), Recovery: struct{ kvstatus.Recovery }{}, Profiling: true}
	fields := reflect.ValueOf(&o).Elem()
	for i := range fields.NumField() {
		if f := fields.Field(i); f.Kind() == reflect.Func {
			f.Set(reflect.MakeFunc(f.Type(), nil))
		} else if f.Kind() == reflect.Pointer {
			f.Set(reflect.New(f.Type().Elem()))
		}
	}
	return kvstatus.Handler(o).Patterns
}

// requestFor returns an empty request, unless the record of a method depends on the keys in its request.
func requestFor(method string) any {
	key, v2 := []byte("/pd/unused"), &kvrpcpb.Context{ApiVersion: kvrpcpb.APIVersion_V2}
	put, leader := &etcdserverpb.PutRequest{Key: key}, &v3electionpb.LeaderKey{Key: key, Lease: 1}
	op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}}
	raw, txn := keyspace.Prefix(keyspace.Raw, 0), keyspace.Prefix(keyspace.Txn, 0)
	req, special := map[string]any{
		"/meta_storagepb.MetaStorage/Put":    &meta_storagepb.PutRequest{Key: key},
		"/meta_storagepb.MetaStorage/Delete": &meta_storagepb.DeleteRequest{Key: key},
		"/etcdserverpb.KV/Put":               put,
		"/etcdserverpb.KV/DeleteRange":       &etcdserverpb.DeleteRangeRequest{Key: key},
		"/etcdserverpb.KV/Txn":               &etcdserverpb.TxnRequest{Failure: []*etcdserverpb.RequestOp{op}},
		"/v3lockpb.Lock/Lock":                &v3lockpb.LockRequest{Name: key, Lease: 1},
		"/v3lockpb.Lock/Unlock":              &v3lockpb.UnlockRequest{Key: key},
		"/v3electionpb.Election/Campaign":    &v3electionpb.CampaignRequest{Name: key, Lease: 1},
		"/v3electionpb.Election/Proclaim":    &v3electionpb.ProclaimRequest{Leader: leader},
		"/v3electionpb.Election/Resign":      &v3electionpb.ResignRequest{Leader: leader},

		"/tikvpb.Tikv/RawDeleteRange": &kvrpcpb.RawDeleteRangeRequest{Context: v2, StartKey: raw, EndKey: append(raw, 1)},
		"/tikvpb.Tikv/KvDeleteRange":  &kvrpcpb.DeleteRangeRequest{Context: v2, StartKey: txn, EndKey: append(txn, 1)},
	}[method]
	if !special {
		return &pdpb.GetMembersRequest{} // no bytes
	}
	return req
}

// callChanges calls all methods except the unrecorded ones, and returns those that the server implements.
func callChanges(t *testing.T, addr string, services map[string]grpc.ServiceInfo) (methods []string) {
	conn, err := rpc.Dial(addr, rpc.Security{})
	require.NoError(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for service, info := range services {
		for _, m := range info.Methods {
			if slices.Contains(strings.Fields(unrecorded[service]), m.Name) {
				continue
			}
			method := "/" + service + "/" + m.Name
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
			require.NoError(t, err, method)
			_ = stream.SendMsg(requestFor(method)) // a stream may be rejected before its request
			err = stream.CloseSend()
			for err == nil {
				err = stream.RecvMsg(&etcdserverpb.StatusRequest{}) // it has no fields, so every answer fits
			}
			require.NoError(t, ctx.Err(), method)
			if status.Code(err) != codes.Unimplemented { // the record is due whatever else the outcome is
				methods = append(methods, method)
			}
		}
	}
	return methods
}

// sendChanges requests the routes whose method is not GET, and returns them. The body is no JSON, so most
// changes are rejected.
func sendChanges(t *testing.T, url string, routes []string, classes audit.Classes) (changes []string) {
	require.Empty(t, classes.Faults(routes), "see classes.go")
	for _, route := range routes {
		method, path, found := strings.Cut(route, " ")
		if !found {
			require.Contains(t, route, "/debug/pprof/", "a route must name its method")
		}
		if !found || method == http.MethodGet {
			continue
		}
		path = regexp.MustCompile(`\{.*?\}`).ReplaceAllString(path, "999999")
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			req, err := http.NewRequest(method, url+path, strings.NewReader("{"))
			require.NoError(t, err)
			res, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			require.NoError(t, res.Body.Close())
			require.NotEqual(t, http.StatusServiceUnavailable, res.StatusCode, "the leader may have resigned")
		}, time.Minute, 10*time.Millisecond, route)
		changes = append(changes, route)
	}
	return changes
}

// requireRecords requires a record of each action in the trail below a URL.
func requireRecords(t *testing.T, url string, actions ...string) {
	t.Helper()
	require.NotEmpty(t, actions)
	res, err := http.Get(url + audit.Path)
	require.NoError(t, err)
	defer res.Body.Close()
	var e audit.Excerpt
	require.NoError(t, json.NewDecoder(res.Body).Decode(&e))
	for _, r := range e.Records {
		actions = slices.DeleteFunc(actions, func(action string) bool { return action == r.Action })
	}
	assert.Empty(t, actions, "these have no audit record")
}

func TestStartsThatChangeTheGroupAreRecorded(t *testing.T) {
	cfg := schedulertest.Config(t)
	cfg.Recover = []registration.Record{{ClusterID: 7, StoreID: 1, Stores: []*metapb.Store{firstStore()}}}
	cfg.Recover[0].Heard.IDBound = 1000
	schedulertest.Run(t, cfg).Close()
	cfg.Recover, cfg.ForceNewCluster = nil, true
	first := schedulertest.Start(t, cfg)
	requireRecords(t, first.ClientURL()+api.OwnPrefix, audit.Recover, audit.Force)

	cfg = schedulertest.Config(t)
	cfg.Name, cfg.Join = "second", first.ClientURL()
	second, err := server.New(cfg)
	require.NoError(t, err)
	require.NoError(t, second.Start(t.Context()))
	defer second.Close()
	requireRecords(t, second.ClientURL()+api.OwnPrefix, audit.Join)
}
