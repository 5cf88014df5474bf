package txn

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// What a reader has resolved in its keyspace does not hide the lock of a transaction with the same start in
// another one. The list of a client that may only read hides no lock from others at all.
func TestResolvedLocksStayInTheirKeyspace(t *testing.T) {
	x, d := request.NewExecutor(64, 8), newKVData(t)
	in := func(id uint32) []byte { return keyspace.Prefix(keyspace.Txn, id) }
	d.given(prewriteOf(10, put(string(in(1))+"k", "1")), prewriteOf(10, put(string(in(2))+"k", "2")))
	client := request.Client{Mode: keyspace.Txn}
	do := func(req request.Request) request.Response {
		task := newTask(d.rules, req)
		task.Client = client
		require.Equal(t, request.Read, x.Start(task))
		task.Execute(context.Background(), snapshot{d.db.NewSnapshot(), d.region}, nil, time.Time{})
		require.Equal(t, request.Answer, x.Executed(task))
		return task.Result.Response
	}
	scan := func(id uint32) []*kvrpcpb.KvPair {
		req := &kvrpcpb.ScanRequest{StartKey: in(id), EndKey: in(id + 1), Version: 20, Limit: 9}
		return do(req).(*kvrpcpb.ScanResponse).Pairs
	}
	do(&kvrpcpb.GetRequest{Key: append(in(1), 'k'), Version: 20, Context: &kvrpcpb.Context{ResolvedLocks: []uint64{10}}})
	require.Empty(t, scan(1))
	require.Len(t, scan(2), 1)
	require.NotNil(t, scan(2)[0].Error.GetLocked())
	client.Rights = access.Table{Mode: access.Enforced}.Rules(nil).Of("reader")
	do(&kvrpcpb.GetRequest{Key: append(in(2), 'k'), Version: 20, Context: &kvrpcpb.Context{ResolvedLocks: []uint64{10}}})
	require.Len(t, scan(2), 1)
}

// A request without keys ends the transaction of its sender, and not that of another keyspace with the same
// start: neither in a neighbouring region, nor in a region that is not divided yet.
func TestResolvingARegionStaysInItsKeyspace(t *testing.T) {
	inDefault, inNext := string(keyspace.Prefix(keyspace.Txn, 0))+"k", string(keyspace.Prefix(keyspace.Txn, 1))+"k"
	start, end := keyspace.Range(keyspace.Txn, keyspace.Default)
	for _, c := range []struct {
		version    keyspace.Layout
		start, end []byte
		left       []string
	}{
		{keyspace.V2, start, end, []string{"k", inNext}},
		{keyspace.V1, start, end, []string{"k", inNext}}, // a client that runs gc
		{keyspace.V2, nil, end, []string{"k", inNext}},
		{keyspace.V1, nil, end, []string{inDefault, inNext}},
	} {
		d := newKVData(t)
		rules, whole := *d.rules, d.region
		rules.Keyspaces, d.rules = func() bool { return true }, &rules
		d.given(prewriteOf(10, put("k", "1")), prewriteOf(10, put(inDefault, "1")), prewriteOf(10, put(inNext, "1")))
		d.region = &metapb.Region{Id: whole.Id, RegionEpoch: whole.RegionEpoch, StartKey: c.start, EndKey: c.end}
		d.given(&kvrpcpb.ResolveLockRequest{Context: &kvrpcpb.Context{ApiVersion: c.version}, StartVersion: 10})
		d.region = whole
		var left []string
		for _, l := range d.do(&kvrpcpb.ScanLockRequest{StartKey: b("b"), MaxVersion: 20}).(*kvrpcpb.ScanLockResponse).Locks {
			left = append(left, string(l.Key))
		}
		require.Equal(t, c.left, left, "%+v", c)
	}
}

// A lock that no timestamp can commit would stop gc.
func TestALockMustBeCommittable(t *testing.T) {
	rules, prewrite := newKVData(t).rules, prewriteOf(10, put("k", "1"))
	prewrite.MinCommitTs = keys.MaxTimestamp
	for _, req := range []request.Request{prewrite, &kvrpcpb.PessimisticLockRequest{
		Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: b("k")}}, StartVersion: 10, ForUpdateTs: 10,
		MinCommitTs: keys.MaxTimestamp,
	}} {
		_, err := Command(rules, req).Needs()
		require.ErrorContains(t, err, "cannot be the timestamp of a transaction")
	}
}
