//go:build e2e

package access

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/watch"
)

// A client of API version 1 scans and watches its keys around a keyspace, whose boundaries it does not see.
// With the right read it passes the locks of an asynchronous commit whose client has died.
func TestANeighbourOfAKeyspace(t *testing.T) {
	c := start(t, process.Setup{Schedulers: 1, Stores: 1, StoreFlags: quickHeartbeats(t)})
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	run := func(commands ...string) {
		for _, command := range commands {
			c.Run(append([]string{"ctl"}, strings.Fields(command)...)...)
		}
	}
	run("keyspace create bank", "kv put a 1", "kv put t 2", "kv put z 3", "kv put customer2 4 --keyspace bank --txn")
	bank, err := c.txn("bank")
	require.NoError(t, err)
	defer bank.Close()
	_, err = bank.SplitRegions(ctx, [][]byte{[]byte("customer1"), []byte("customer3")}, false, nil)
	require.NoError(t, err)
	old, err := txnkv.NewClient(strings.Split(c.PD(), ","))
	require.NoError(t, err)
	abandon(ctx, t, old, "b", "c")
	require.NoError(t, old.Close())
	run("access grant root admin", "access grant shop read", "access audit")
	require.Eventually(t, func() bool {
		return c.Command("ctl", "access", "enforce").Run() == nil
	}, testTimeout, 100*time.Millisecond)
	require.Eventually(t, func() bool {
		return !strings.Contains(c.Run("ctl", "access", "list", "-o", "json"), "unconfirmed_stores")
	}, testTimeout, 100*time.Millisecond)

	for args, want := range map[string]string{"a": "a b c t z", "zz --reverse": "z t c b a"} {
		out, err := c.asShop(strings.Fields("kv scan --keys-only " + args)...)
		require.NoError(t, err, out)
		require.Contains(t, strings.Join(strings.Fields(strings.ReplaceAll(out, "│", "")), " "), want)
	}

	w, err := c.watch(ctx, watch.Options{AllKeyspaces: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	run("kv put customer0 5 --keyspace bank --txn", "kv put a 6", "kv put t 7", "kv put z 8")
	last, err := bank.GetTimestamp(ctx)
	require.NoError(t, err)
	var changed []string
	for resolved := uint64(0); resolved < last; {
		b, err := w.Next(ctx)
		require.NoError(t, err)
		for _, change := range b.Changes {
			changed = append(changed, string(change.Key))
		}
		resolved = b.Resolved
	}
	require.ElementsMatch(t, []string{"a", "t", "z"}, changed)

	scheduler := func(files rpc.Files) pdpb.PDClient {
		security, err := rpc.NewSecurity(files, zap.NewNop())
		require.NoError(t, err)
		conn, err := rpc.Dial(strings.Split(c.PD(), ",")[0], security)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, conn.Close()) })
		return pdpb.NewPDClient(conn)
	}
	_, err = scheduler(c.issue("")).GetMembers(ctx, &pdpb.GetMembersRequest{})
	require.ErrorContains(t, err, "a certificate without a common name may not use this cluster")
	boundaries := func(files rpc.Files) (all string) {
		pd := scheduler(files)
		members, err := pd.GetMembers(ctx, &pdpb.GetMembersRequest{})
		require.NoError(t, err)
		header := &pdpb.RequestHeader{ClusterId: members.Header.ClusterId}
		//nolint:staticcheck // deprecated, but older clients call it
		found, err := pd.ScanRegions(ctx, &pdpb.ScanRegionsRequest{Header: header})
		require.NoError(t, err)
		for _, r := range found.RegionMetas {
			all += string(r.StartKey) + string(r.EndKey)
		}
		return all
	}
	require.Contains(t, boundaries(c.issue("member")), "cust")
	require.NotContains(t, boundaries(c.shop), "cust")
}

// abandon locks two keys of one region for an asynchronous commit, which is thereby complete.
func abandon(ctx context.Context, t *testing.T, client *txnkv.Client, primary, secondary string) {
	start, err := client.GetTimestamp(ctx)
	require.NoError(t, err)
	bo := tikv.NewBackofferWithVars(ctx, 60_000, nil)
	at, err := client.GetRegionCache().LocateKey(bo, []byte(primary))
	require.NoError(t, err)
	res, err := client.SendReq(bo, tikvrpc.NewRequest(tikvrpc.CmdPrewrite, &kvrpcpb.PrewriteRequest{
		Mutations: []*kvrpcpb.Mutation{
			{Key: []byte(primary), Value: []byte("v")}, {Key: []byte(secondary), Value: []byte("v")},
		},
		PrimaryLock: []byte(primary), Secondaries: [][]byte{[]byte(secondary)}, UseAsyncCommit: true,
		StartVersion: start, LockTtl: 100,
	}), at.Region, tikv.ReadTimeoutMedium)
	require.NoError(t, err)
	require.NotZero(t, res.Resp.(*kvrpcpb.PrewriteResponse).MinCommitTs, "%v", res.Resp)
}
