//go:build e2e

package ctl

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
)

// Transactions of two keyspaces with the same start are listed apart. A backup resolves each by its own
// outcome, also a lock whose primary key was committed too early. `txn unlock` removes a lock by force.
func TestLocksOfTwoKeyspacesWithOneStart(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	clients := make(map[string]*txnkv.Client)
	for _, name := range []string{"bank", "shop"} {
		ctl(t, "keyspace", "create", name)
		client, err := txnkv.NewClient([]string{pd}, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, client.Close()) })
		clients[name] = client
	}
	now := func() uint64 {
		ts, err := clients["bank"].GetTimestamp(t.Context())
		require.NoError(t, err)
		return ts
	}
	send := func(name string, cmd tikvrpc.CmdType, req any) {
		for bo := tikv.NewBackofferWithVars(t.Context(), 60_000, nil); ; {
			at, err := clients[name].GetRegionCache().LocateKey(bo, []byte("a"))
			require.NoError(t, err)
			res, err := clients[name].SendReq(bo, tikvrpc.NewRequest(cmd, req), at.Region, tikv.ReadTimeoutMedium)
			require.NoError(t, err)
			if refused, _ := res.GetRegionError(); refused == nil {
				return
			}
			require.NoError(t, bo.Backoff(tikv.BoRegionMiss(), fmt.Errorf("%v", res.Resp)))
		}
	}
	start, early := now(), now()
	lock := func(name, key string, least uint64) {
		send(name, tikvrpc.CmdPrewrite, &kvrpcpb.PrewriteRequest{
			Mutations: []*kvrpcpb.Mutation{{Key: []byte(key), Value: []byte("v")}}, PrimaryLock: []byte("a"),
			StartVersion: start, LockTtl: 600_000, MinCommitTs: least,
		})
	}
	lock("bank", "a", start+1)
	lock("shop", "a", start+1)
	lock("shop", "b", now())
	send("shop", tikvrpc.CmdCommit, &kvrpcpb.CommitRequest{Keys: [][]byte{[]byte("a")}, StartVersion: start, CommitVersion: early})
	list := func() (all []openTxnJSON) {
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "txn", "list", "-o", "json")), &all))
		return all
	}
	require.Len(t, list(), 2)

	ctl(t, "backup", filepath.Join(t.TempDir(), "backup"))
	require.Equal(t, "v\n", ctl(t, "kv", "get", "b", "--keyspace", "shop", "--txn"))
	left := list()
	require.Len(t, left, 1)

	unlock := []string{"txn", "unlock", fmt.Sprint(start), left[0].Keys[0]}
	_, err := runWith("", unlock...)
	require.ErrorContains(t, err, "add --force")
	require.Contains(t, ctl(t, append(unlock, "--force")...), "is removed")
	require.Empty(t, list())
	_, err = runWith("", append(unlock, "--force")...)
	require.ErrorContains(t, err, "has no lock of transaction")

	start = now()
	send("bank", tikvrpc.CmdPrewrite, &kvrpcpb.PrewriteRequest{
		Mutations: []*kvrpcpb.Mutation{{Key: []byte("c"), Value: []byte("v")}}, PrimaryLock: []byte("c"),
		StartVersion: start, LockTtl: 600_000, UseAsyncCommit: true,
	})
	_, err = runWith("", "txn", "unlock", fmt.Sprint(start), list()[0].Keys[0])
	require.ErrorContains(t, err, "may have been reported as committed")
}
