package server

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Each way in which the server reads or writes charges the keyspace: points and commands of streams, and
// single calls.
func TestEveryPathChargesItsKeyspace(t *testing.T) {
	var now atomic.Int64
	restrictions := &commands.Restrictions{Now: func() time.Duration { return time.Duration(now.Load()) }}
	restrictions.Hear(&registration.Cluster{Keyspaces: []registration.Keyspace{
		{Name: keyspace.DefaultName, Limits: registration.KeyspaceLimits{ReadBandwidth: 100, WriteBandwidth: 100}},
	}})
	held := registration.KeyspaceData
	d := Dependencies{Serves: holding(&held), Restrictions: restrictions}
	_, conn := startServer(t, newStandalone(t, memdb.New()), d)
	stream, v2 := newBatchClient(t, conn), &kvrpcpb.Context{ApiVersion: keyspace.V2}
	const key = rawPrefix + "k"
	value, keys := strings.Repeat("v", 200), [][]byte{[]byte(key)}
	pairs := []*kvrpcpb.KvPair{{Key: keys[0], Value: []byte(value)}}
	inStream := func(req *streamRequest) func() string { return func() string { return stream.ask(req)[1].String() } }
	for _, path := range []struct {
		limit string
		ask   func() string
	}{
		{"write-bandwidth", inStream(putCmd(v2, key, value))},
		{"write-bandwidth", inStream(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchPut{
			RawBatchPut: &kvrpcpb.RawBatchPutRequest{Context: v2, Pairs: pairs},
		}})},
		{"read-bandwidth", inStream(getCmd(v2, key))},
		{"read-bandwidth", inStream(&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchGet{
			RawBatchGet: &kvrpcpb.RawBatchGetRequest{Context: v2, Keys: keys},
		}})},
		{"read-bandwidth", func() string {
			resp, err := tikvpb.NewTikvClient(conn).RawGet(t.Context(), &kvrpcpb.RawGetRequest{Context: v2, Key: keys[0]})
			require.NoError(t, err)
			return resp.String()
		}},
	} {
		now.Add(int64(time.Minute))
		require.NotContains(t, path.ask(), "error")
		refusal := path.ask()
		require.Contains(t, refusal, "--"+path.limit)
		require.Contains(t, refusal, "proposal_in_merging_mode", "clients wait for milliseconds")
	}
}

// A large commit repeats its prewrite while it meets a lock. The lock's owner needs the rate meanwhile.
func TestACommitThatMeetsALockLeavesNoDebt(t *testing.T) {
	restrictions := &commands.Restrictions{Now: func() time.Duration { return time.Hour }}
	restrictions.Hear(&registration.Cluster{Keyspaces: []registration.Keyspace{
		{Name: keyspace.DefaultName, Limits: registration.KeyspaceLimits{Requests: 100}},
	}})
	held := registration.KeyspaceData
	d := Dependencies{Serves: holding(&held), Restrictions: restrictions}
	_, conn := startServer(t, newStandalone(t, memdb.New()), d)
	client, stream := tikvpb.NewTikvClient(conn), newBatchClient(t, conn)
	prewrite := func(start uint64, first, keys int) *kvrpcpb.PrewriteRequest {
		q := &kvrpcpb.PrewriteRequest{Context: &kvrpcpb.Context{ApiVersion: keyspace.V2}, StartVersion: start}
		for i := range keys {
			q.Mutations = append(q.Mutations, &kvrpcpb.Mutation{Key: fmt.Appendf(nil, "%sk%d", txnPrefix, first+i)})
		}
		q.PrimaryLock = q.Mutations[0].Key
		return q
	}
	call := func(q *kvrpcpb.PrewriteRequest) string {
		resp, err := client.KvPrewrite(t.Context(), q)
		require.NoError(t, err)
		return resp.String()
	}
	require.Empty(t, call(prewrite(5, 0, 1)))

	large := prewrite(6, 0, 500)
	require.Contains(t, call(large), "locked")
	inStream := &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_Prewrite{Prewrite: large}}
	require.Contains(t, stream.ask(inStream)[1].String(), "locked")

	require.Empty(t, call(prewrite(7, 1, 500)))
	require.Contains(t, call(prewrite(8, 1000, 1)), "--requests", "a prewrite that locks its keys is charged")
}
