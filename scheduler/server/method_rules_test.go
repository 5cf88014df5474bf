package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// Every method of the scheduler's services has a rule, so that a new one cannot be called without a decision
// about its callers. Those of etcd that have none need the right admin.
func TestEveryMethodHasARule(t *testing.T) {
	g := grpc.NewServer()
	(&Server{}).registerServices(g)
	n := 0
	for service, info := range g.GetServiceInfo() {
		for _, m := range info.Methods {
			_, known := methodRules["/"+service+"/"+m.Name]
			require.True(t, known, "/%s/%s has no rule", service, m.Name)
			n++
		}
	}
	const ofEtcd = 26 // MemberList, the health checks, and those that the audit trail records
	require.Len(t, methodRules, n+ofEtcd, "a method was removed")
	require.Equal(t, adminsOnly, methodRules["/etcdserverpb.KV/Put"])
}

func TestWritesToTheSchedulersOwnKeysAreChanges(t *testing.T) {
	put := func(key string) *etcdserverpb.PutRequest { return &etcdserverpb.PutRequest{Key: []byte(key)} }
	remove := func(key, end string) *etcdserverpb.DeleteRangeRequest {
		return &etcdserverpb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
	}
	txn := func(key string) *etcdserverpb.TxnRequest {
		op := &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{RequestPut: put(key)}}
		return &etcdserverpb.TxnRequest{Failure: []*etcdserverpb.RequestOp{op}}
	}
	for req, want := range map[any]audit.Class{
		put("/pd/1/raft/access"): audit.Change, remove("/", "\x00"): audit.Change, remove("/a", "/q"): audit.Change,
		txn("/pd/1"): audit.Change, put("/tidb/a"): "", remove("/tidb/", "/tidb0"): "", txn("/tidb/a"): "",
	} {
		require.Equal(t, want, classOf("/etcdserverpb.KV/Txn", req), "%v", req)
	}
}

// The rules are built once, and again after a save.
func TestRulesAreCached(t *testing.T) {
	l := machine.NewLoader(machine.Config{ClusterID: 1}, time.Now())
	require.NoError(t, l.Take(machine.AccessKey, []byte(`{"mode":"enforced","grants":[{"certificate":"a","right":"read"}]}`)))
	leader := &term{}
	leader.machine, _ = l.Term(machine.Now{Now: time.Now(), Wall: time.Now()})
	rules := leader.enforcedRules()
	require.NotNil(t, rules)
	require.Zero(t, testing.AllocsPerRun(10, func() { leader.viewOf(rpc.Caller{Name: "a"}) }))
	leader.sequencer.saves.Add(1)
	require.NotSame(t, rules, leader.enforcedRules())
}
