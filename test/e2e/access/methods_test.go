//go:build e2e

package access

import (
	"context"
	"strings"

	"github.com/pingcap/kvproto/pkg/meta_storagepb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
)

// The gRPC methods whose calls by an administrator get a record, by service. The lists are not taken from the
// servers, so that a method that loses its flag there fails here.
var (
	schedulerChanges = map[string]string{
		"pdpb.PD": `PutClusterConfig ScatterRegion SplitRegions SplitAndScatterRegions StoreGlobalConfig
			SetExternalTimestamp UpdateGCSafePoint UpdateGCSafePointV2 UpdateServiceGCSafePoint UpdateServiceSafePointV2
			AdvanceGCSafePoint AdvanceTxnSafePoint SetGCBarrier DeleteGCBarrier SetGlobalGCBarrier DeleteGlobalGCBarrier`,
		"keyspacepb.Keyspace":              "UpdateKeyspaceState",
		"resource_manager.ResourceManager": "AddResourceGroup ModifyResourceGroup DeleteResourceGroup",
		"meta_storagepb.MetaStorage":       "Put Delete",
		"etcdserverpb.KV":                  "Put DeleteRange Txn Compact",
		"etcdserverpb.Cluster":             "MemberAdd MemberRemove MemberUpdate MemberPromote",
		"etcdserverpb.Maintenance":         "Alarm Snapshot Defragment MoveLeader Downgrade",
		"etcdserverpb.Auth": `AuthEnable AuthDisable UserAdd UserDelete UserChangePassword UserGrantRole UserRevokeRole
			RoleAdd RoleDelete RoleGrantPermission RoleRevokePermission`,
	}
	storeChanges = map[string]string{
		"tikvpb.Tikv":            "UnsafeDestroyRange SplitRegion",
		"import_sstpb.ImportSST": "RawWrite Write Ingest MultiIngest",
		"shoal.Backup":           "Read Sum",
		"shoal.Fence":            "Heartbeat",
	}
)

// requestFor returns an empty request, which most methods reject. Writes to etcd are recorded only for the
// scheduler's own keys, so they name an unused one of these.
func requestFor(method string) any {
	key := []byte("/pd/unused")
	put := &etcdserverpb.PutRequest{Key: key}
	switch method {
	case "/meta_storagepb.MetaStorage/Put":
		return &meta_storagepb.PutRequest{Key: key}
	case "/meta_storagepb.MetaStorage/Delete":
		return &meta_storagepb.DeleteRequest{Key: key}
	case "/etcdserverpb.KV/Put":
		return put
	case "/etcdserverpb.KV/DeleteRange":
		return &etcdserverpb.DeleteRangeRequest{Key: key}
	case "/etcdserverpb.KV/Txn":
		op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put}}
		return &etcdserverpb.TxnRequest{Failure: []*etcdserverpb.RequestOp{op}}
	}
	return &pdpb.GetMembersRequest{} // no bytes
}

// callChangingMethods calls each of these methods once, and returns their full names.
func (c *cluster) callChangingMethods(admin rpc.Security) (methods []string) {
	for addr, services := range map[string]map[string]string{c.follower(): schedulerChanges, c.Addrs[0]: storeChanges} {
		conn, err := rpc.Dial(addr, admin)
		require.NoError(c.t, err)
		for service, names := range services {
			for name := range strings.FieldsSeq(names) {
				method := "/" + service + "/" + name
				c.call(conn, method)
				methods = append(methods, method)
			}
		}
		require.NoError(c.t, conn.Close())
	}
	return methods
}

// call sends one request to a unary method or a stream, and waits for the first answer or an error.
func (c *cluster) call(conn *grpc.ClientConn, method string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	both := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := conn.NewStream(ctx, both, method, grpc.WaitForReady(true))
	require.NoError(c.t, err, method)
	_ = stream.SendMsg(requestFor(method)) // a stream may be rejected before its request
	require.NoError(c.t, stream.CloseSend())
	_ = stream.RecvMsg(&pdpb.GetMembersRequest{}) // the record is due whatever the outcome is
	require.NoError(c.t, ctx.Err(), method)
}
