package meta_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

func failure[T any](_ T, err error) error { return err }

func TestClientsCannotHarmTheScheduler(t *testing.T) {
	cfg := config(t, &clock{})
	cfg.Lease = time.Minute
	n := start(t, cfg)
	defer n.Close()
	l := campaign(t, n)
	defer l.Resign()
	ctx, etcd := t.Context(), etcdClient(t, n)
	conn, leader := etcd.ActiveConnection(), fmt.Sprintf("/pd/%d/leader", n.ClusterID())
	before, err := etcd.Get(ctx, leader)
	require.NoError(t, err)
	lease := before.Kvs[0].Lease
	held := &v3electionpb.LeaderKey{Key: []byte(leader), Rev: before.Kvs[0].CreateRevision, Lease: lease}
	nested := clientv3.OpTxn(nil, nil, []clientv3.Op{clientv3.OpDelete("/", clientv3.WithFromKey())})
	locks, elections := v3lockpb.NewLockClient(conn), v3electionpb.NewElectionClient(conn)
	alarm := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, Alarm: etcdserverpb.AlarmType_NOSPACE}

	refused := func(what string, err error) { assert.ErrorContains(t, err, "nothing was changed", what) }
	refused("renewal", failure(etcd.KeepAliveOnce(ctx, clientv3.LeaseID(lease))))
	refused("put", failure(etcd.Put(ctx, "/pd/cluster_id", "1")))
	refused("lock", failure(locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("/pd/a"), Lease: lease})))
	refused("campaign", failure(elections.Campaign(ctx, &v3electionpb.CampaignRequest{Name: []byte("/pd/b"), Lease: lease})))
	refused("proclamation", failure(elections.Proclaim(ctx, &v3electionpb.ProclaimRequest{Leader: held})))
	refused("resignation", failure(elections.Resign(ctx, &v3electionpb.ResignRequest{Leader: held})))
	refused("unlock", failure(locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key})))
	refused("revocation", failure(etcd.Revoke(ctx, clientv3.LeaseID(lease))))
	refused("deletion of all keys", failure(etcd.Delete(ctx, "", clientv3.WithPrefix())))
	refused("deletion of a prefix", failure(etcd.Delete(ctx, "/p", clientv3.WithPrefix())))
	refused("nested deletion", failure(etcd.Txn(ctx).Then(clientv3.OpPut("/app", "1"), nested).Commit()))
	refused("authentication", failure(etcd.AuthEnable(ctx)))
	refused("downgrade", failure(etcd.Downgrade(ctx, clientv3.DowngradeEnable, "3.5")))
	refused("alarm", failure(etcdserverpb.NewMaintenanceClient(conn).Alarm(ctx, alarm)))
	refused("new address", failure(etcd.MemberUpdate(ctx, n.Self().ID, []string{"http://127.0.0.1:1"})))
	refused("second voter", failure(etcd.MemberAdd(ctx, []string{"http://127.0.0.1:2"})))
	require.False(t, t.Failed())
	require.Error(t, failure(etcd.MemberRemove(ctx, n.Self().ID)))
	res, err := http.Post(n.Self().ClientURLs[0]+"/v3/kv/deleterange", "application/json",
		strings.NewReader(`{"key": "AA==", "range_end": "AA=="}`))
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusNotFound, res.StatusCode)

	after, err := etcd.Get(ctx, leader)
	require.NoError(t, err)
	require.Equal(t, before.Header.Revision, after.Header.Revision)
}

func TestClientsKeepTheirOwnKeysAndLeases(t *testing.T) {
	n := start(t, config(t, &clock{}))
	defer n.Close()
	ctx, etcd := t.Context(), etcdClient(t, n)
	session, err := concurrency.NewSession(etcd)
	require.NoError(t, err)
	require.NoError(t, concurrency.NewMutex(session, "/tidb/owner").Lock(ctx))
	require.NoError(t, failure(etcd.KeepAliveOnce(ctx, session.Lease())))
	require.NoError(t, session.Close())
	require.ErrorContains(t, failure(etcd.Revoke(ctx, session.Lease())), "lease not found")
	for _, key := range []string{"/pd", "/pd0", "/pdf/a"} {
		require.NoError(t, failure(etcd.Put(ctx, key, "1")))
	}
	require.NoError(t, failure(etcd.Delete(ctx, "\x00", clientv3.WithRange("/pd/"))))
	deleted, err := etcd.Delete(ctx, "/pd0", clientv3.WithFromKey())
	require.NoError(t, err)
	require.EqualValues(t, 2, deleted.Deleted)
	require.NoError(t, failure(etcd.Compact(ctx, deleted.Header.Revision)))
	require.NoError(t, failure(etcd.AlarmDisarm(ctx, &clientv3.AlarmMember{})))
}
