//go:build e2e

package keyspaces

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/bench"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

// changeData requests the change to keyspaces, calls meanwhile, and returns the result of the change.
func changeData(t *testing.T, c *shoaltest.Cluster, meanwhile func()) (d api.Data) {
	method := http.MethodPost
	require.Eventually(t, func() bool {
		path := "/data"
		if method == http.MethodPost {
			path = "/data/keyspaces"
		}
		req, err := http.NewRequestWithContext(within(t), method, "http://"+c.PD()+api.OwnPrefix+path, nil)
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		require.Equal(t, http.StatusOK, resp.StatusCode)
		d = api.Data{}
		require.NoError(t, json.NewDecoder(resp.Body).Decode(&d))
		if method == http.MethodPost {
			method = http.MethodGet
			meanwhile()
		}
		return d.Becomes == ""
	}, testTimeout, 20*time.Millisecond)
	return d
}

// waitForKeyspaces waits until every store knows that the cluster has keyspaces, which it learns from the
// answer to its next heartbeat. Until then it rejects the same requests, but with other reasons.
func waitForKeyspaces(t *testing.T, addrs []string) {
	for _, addr := range addrs {
		conn, err := rpc.Dial(addr, rpc.Security{})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			resp, err := tikvpb.NewTikvClient(conn).RawGet(within(t), &kvrpcpb.RawGetRequest{
				Context: &kvrpcpb.Context{}, Key: []byte("k"),
			})
			return err == nil && strings.Contains(resp.Error, "this cluster has keyspaces")
		}, testTimeout, 20*time.Millisecond, addr)
		require.NoError(t, conn.Close())
	}
}

// transfers is a run of clients of version 1 that transfer money, and add up all amounts meanwhile.
type transfers struct {
	end   context.CancelFunc
	ended chan *bench.Result
}

func transfer(t *testing.T, c cluster) transfers {
	ctx, end := context.WithCancel(t.Context())
	run := transfers{end, make(chan *bench.Result, 1)}
	go func() {
		r, err := bench.RunTxn(ctx, bench.Txn{
			Options:  bench.Options{PD: c.PD(), Clients: 4, Duration: time.Hour, Prefix: "t/", Seed: 1},
			Workload: bench.Bank, ValueSize: 32, Keys: 20, Check: true,
		})
		assert.NoError(t, err)
		run.ended <- r
	}()
	return run
}

// waitForTransfers waits until the accounts have changed more often than there are clients, so that at least
// one transfer has ended.
func waitForTransfers(t *testing.T, c cluster) {
	client, last, changes := txnClient(t, c), "", 0
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		txn, err := client.Begin()
		require.NoError(t, err)
		it, err := txn.GetSnapshot().Iter([]byte("t/"), []byte("t0"))
		require.NoError(t, err)
		defer it.Close()
		var accounts []byte
		for it.Valid() {
			accounts = append(accounts, it.Value()...)
			require.NoError(t, it.Next())
		}
		if string(accounts) != last {
			last, changes = string(accounts), changes+1
		}
		require.GreaterOrEqual(t, changes, 10)
	}, testTimeout, 20*time.Millisecond)
}

// check ends the run. The sum was right at any time.
func (run transfers) check(t *testing.T) *bench.Result {
	run.end()
	r := <-run.ended
	require.NotNil(t, r)
	require.NoError(t, r.Check.Err(), "%v", r.Check.Listed)
	require.Positive(t, r.Check.Snapshots)
	require.Positive(t, r.Total.Operations)
	return r
}

// A cluster with transactions gets keyspaces while clients of version 1 transfer money. A key that would
// belong to a keyspace prevents that, and is named. The change waits for a store that is down.
func TestInPlace(t *testing.T) {
	c := shoaltest.Start(t, func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Raftstore.StoreHeartbeatInterval.Duration = 100 * time.Millisecond
	})
	users, old := everyUser(t, c), txnClient(t, c)
	set(t, old, "x1", "1")
	for i, u := range users[:4] {
		u.check(t, withTxn[i], true)
	}
	run := transfer(t, c)
	d := changeData(t, c, func() {})
	require.Equal(t, registration.TxnData, d.Kind)
	require.Contains(t, d.Failed, `has the key "x1" in region`)
	set(t, old, "x2", "the keys are not reserved any more")

	_, err := old.DeleteRange(within(t), []byte("x"), []byte("y"), 1)
	require.NoError(t, err)
	c.StopStore(0)
	require.Equal(t, api.Data{Kind: registration.KeyspaceData}, changeData(t, c, func() { c.StartStore(0) }))
	waitForKeyspaces(t, c.Addrs())
	for i, u := range users {
		u.check(t, withKeyspaces[i], true)
	}
	r := run.check(t)
	require.Zero(t, r.Total.Errors, r.FirstError)
}
