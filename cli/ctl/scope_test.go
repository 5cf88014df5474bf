//go:build e2e

package ctl

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	tikvkv "github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
	"github.com/shoal-kv/shoal/shoaltest"
)

func answerOf[T any](t *testing.T, line string) (answer T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(ctl(t, strings.Fields(line+" -o json")...)), &answer))
	return answer
}

// The keyspace shop has the ID 1, and bank 2.
func TestCommandsInAKeyspace(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	for _, name := range []string{"shop", "bank"} {
		ctl(t, "keyspace", "create", name)
		ctl(t, "kv", "put", "alice", "of "+name, "--keyspace", name, "--txn")
	}
	t.Run("regions", regionsInAKeyspace)
	t.Run("placement", placementInAKeyspace)
	t.Run("transactions", func(t *testing.T) { transactionsInAKeyspace(t, pd) })
	t.Run("the prefix does not count as part of a key", func(t *testing.T) {
		longest := strings.Repeat("k", 8<<10)
		for _, flags := range [][]string{{"--keyspace", "shop", "--txn=false"}, {"--keyspace", "shop", "--txn"}} {
			ctl(t, append([]string{"kv", "put", longest, "v"}, flags...)...)
			require.Equal(t, "v\n", ctl(t, append([]string{"kv", "get", longest}, flags...)...))
			_, err := runWith("", append([]string{"kv", "put", longest + "k", "v"}, flags...)...)
			require.EqualError(t, err, "max key size exceeded, size: 8193, limit: 8192 (storage.max-key-size)")
		}
		_, err := runWith("", "kv", "put", longest+"k", "v")
		require.ErrorContains(t, err, "size: 8193", "a key of API version 1 has no prefix")
	})
	t.Run("PD's route for the regions of a keyspace", func(t *testing.T) {
		res, err := http.Get("http://" + pd + api.Prefix + "/regions/keyspace/id/2")
		require.NoError(t, err)
		defer res.Body.Close()
		var found struct{ Regions []api.Region }
		require.NoError(t, json.NewDecoder(res.Body).Decode(&found))
		require.Len(t, found.Regions, 2)
		for i, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := keyspace.Range(mode, 2)
			require.Equal(t, []api.Key{start, end}, []api.Key{found.Regions[i].StartKey, found.Regions[i].EndKey})
		}
	})
	_, err := runWith("", "region", "scan", "--keyspace", "nosuch")
	require.ErrorContains(t, err, `keyspace does not exist: "nosuch"`)
}

func regionsInAKeyspace(t *testing.T) {
	starts := func(line string) (keys []string) {
		for _, r := range answerOf[[]shownRegion](t, line) {
			keys = append(keys, string(r.UserStart))
		}
		return keys
	}
	const raw, txn = "r\x00\x00\x01", "x\x00\x00\x01"
	whole := answerOf[shownRegion](t, "region --at m --keyspace shop --txn")
	require.Equal(t, api.Key(txn), whole.UserStart)
	ctl(t, "region", "split", fmt.Sprint(whole.ID), "m", "--keyspace", "shop", "--txn")
	require.Eventually(t, func() bool { return len(starts("region --keyspace shop --txn")) == 2 }, time.Minute,
		10*time.Millisecond)

	require.Equal(t, []string{raw}, starts("region scan --keyspace shop --txn=false"))
	require.Equal(t, []string{txn, txn + "m"}, starts("region scan --keyspace shop"))
	require.Equal(t, []string{txn}, starts("region scan a b --keyspace shop --txn"))
	require.Regexp(t, `\(edge of the keyspace\) +│ m +│`, ctl(t, "region", "scan", "--keyspace", "shop"), "as --at reads it")
	require.Equal(t, []string{txn + "m"}, starts("region scan n --keyspace shop --txn"))
	require.ElementsMatch(t, []string{txn, txn + "m"}, starts("region top --keyspace shop --txn"))
	require.Equal(t, []string{raw}, starts("region top --by version --limit 1 --keyspace shop --txn=false"))
}

func placementInAKeyspace(t *testing.T) {
	ctl(t, "placement", "replicas", "", "", "2", "--keyspace", "bank")
	for flags, want := range map[string]int{"--keyspace bank": 2, "--keyspace bank --txn=false": 1, "--keyspace shop": 1} {
		rules := answerOf[[]placement.Rule](t, "placement get --at any "+flags)
		require.Len(t, rules, 1, flags)
		require.Equal(t, want, rules[0].Count, flags)
	}
}

func transactionsInAKeyspace(t *testing.T, pd string) {
	for _, name := range []string{"shop", "bank"} {
		client, err := txnkv.NewClient([]string{pd}, txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace(name))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, client.Close()) })
		txn, err := client.Begin()
		require.NoError(t, err)
		txn.SetPessimistic(true)
		locking := tikvkv.NewLockCtx(txn.StartTS(), tikvkv.LockAlwaysWait, time.Now())
		require.NoError(t, txn.LockKeys(t.Context(), locking, []byte("till of "+name)))
		t.Cleanup(func() { require.NoError(t, txn.Rollback()) })
	}
	for _, name := range []string{"shop", "bank"} {
		open := answerOf[[]openTxnJSON](t, "txn list --keyspace "+name)
		require.Len(t, open, 1)
		require.Equal(t, []string{"till of " + name, "till of " + name}, append(open[0].Keys, open[0].Primary))
		require.Contains(t, ctl(t, "mvcc", "alice", "--keyspace", name), "of "+name)
	}
	require.Len(t, answerOf[[]openTxnJSON](t, "txn list"), 2)
}
