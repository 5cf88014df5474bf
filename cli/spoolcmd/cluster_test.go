//go:build e2e

package spoolcmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/timestamp"
	kvconfig "github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/spool"
)

// keepOffline keeps rows in a spool that has no cluster, and gives them up if purge is set.
func keepOffline(t *testing.T, cfg *Config, purge bool, requests ...[]spool.Row) {
	t.Helper()
	o := cfg.options()
	o.Connect = func(context.Context) (*txnkv.Client, error) { return nil, io.ErrClosedPipe }
	s, err := spool.Open(o)
	require.NoError(t, err)
	defer s.Close()
	for _, rows := range requests {
		_, err := s.Write(t.Context(), spool.Any, rows)
		require.NoError(t, err)
	}
	if purge {
		require.NoError(t, s.Purge())
		require.Eventually(t, func() bool { return s.Status().Waiting == 0 }, time.Minute, 10*time.Millisecond)
	}
}

func numbered(prefix string, n int, value string) (rows []spool.Row) {
	for i := range n {
		rows = append(rows, spool.Row{Key: fmt.Appendf(nil, "%s%04d", prefix, i), Value: []byte(value)})
	}
	return rows
}

func post(t *testing.T, cfg *Config, key string) string {
	t.Helper()
	res, err := http.Post("http://"+cfg.Addr+"/write?consistency=any", "text/plain",
		strings.NewReader(fmt.Sprintf(`{"key":%q,"value":"v"}`, key)))
	require.NoError(t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return fmt.Sprintf("%d %s", res.StatusCode, text)
}

func run(cfg *Config, args ...string) (string, error) {
	var out bytes.Buffer
	cmd := Command()
	cmd.SilenceUsage = true
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	cmd.SetArgs(append(args, "--addr", cfg.Addr))
	err := cmd.Execute()
	return out.String(), err
}

// TestOutageInAKeyspace keeps and loses rows before gc's safe point, and changes some of their keys after it.
func TestOutageInAKeyspace(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = kvconfig.NewTestConfig()
		o.Config.Storage.MaxKeySize = 1024
	})
	pd, err := pdapi.NewSecure(c.PD(), rpc.Files{})
	require.NoError(t, err)
	_, err = pd.CreateKeyspace(t.Context(), "shop")
	require.NoError(t, err)
	addrs, err := rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	cfg := DefaultConfig()
	cfg.Addr, cfg.PD, cfg.DataDir, cfg.Keyspace, cfg.Security = addrs[0], c.PD(), t.TempDir(), "shop", Security{}
	long := strings.Repeat("k", 2000)
	keepOffline(t, cfg, true, numbered("lost", 1200, "old"), numbered("lost", 3, "new"))
	keepOffline(t, cfg, false, numbered("kept", 50, "kept"), numbered(long, 1, "v"))

	client, err := rawclient.OpenTxnIn(t.Context(), "shop", c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	kept := uint64(time.Now().UnixMilli()+1) << timestamp.LogicalBits
	require.Eventually(t, func() bool {
		if points, _ := pd.SafePoints(t.Context()); points.GC > kept {
			return true
		}
		_, _ = pd.Collect(t.Context(), 0) // the next poll repeats it
		return false
	}, 2*time.Minute, 100*time.Millisecond)
	require.Eventually(t, func() bool { // a further gc may be running, and end this transaction
		txn, err := client.Begin()
		return err == nil && txn.Delete([]byte("kept0001")) == nil && txn.Set([]byte("kept0002"), []byte("other")) == nil &&
			txn.Set([]byte("lost0002"), []byte("other")) == nil && txn.Commit(t.Context()) == nil
	}, time.Minute, 100*time.Millisecond)

	s, err := start(cfg, zap.NewNop())
	require.NoError(t, err)
	defer s.Close()
	_, err = run(cfg, "status", "--wait")
	require.ErrorContains(t, err, "rows were lost")
	require.Equal(t, map[string]uint64{"purged": 1203, "newer": 2, "refused": 1}, s.Status().Lost)
	out, err := run(cfg, "replay")
	require.ErrorContains(t, err, "the cluster refuses 1 row")
	require.Equal(t, "wrote 1199 rows, and skipped 6 whose keys have changed\n", out)
	txn, err := client.Begin()
	require.NoError(t, err)
	for key, want := range map[string]string{
		"kept0000": "kept", "kept0001": "", "kept0002": "other", "lost0000": "new", "lost0002": "other", "lost1199": "old",
	} {
		got, _ := txn.Get(t.Context(), []byte(key))
		require.Equal(t, want, string(got.Value), key)
	}
	require.NoError(t, os.Remove(s.Status().LosersFile))
	_, err = run(cfg, "status", "--wait")
	require.NoError(t, err)
	require.Regexp(t, "^400 .*storage.max-key-size", post(t, cfg, long))

	other := *cfg
	addrs, err = rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	other.Addr, other.DataDir, other.Keyspace = addrs[0], t.TempDir(), "shpo"
	misspelled, err := start(&other, zap.NewNop())
	require.NoError(t, err)
	defer misspelled.Close()
	require.Eventually(t, func() bool { return misspelled.Status().Error != "" }, time.Minute, 10*time.Millisecond)
	require.Regexp(t, `^403 keyspace "shpo".*does not exist`, post(t, &other, "k"))
}

// A row must not bring back a key whose later deletion gc has removed. Other rows still arrive.
func TestARowLosesToADeletionThatGCHasRemoved(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	pd, err := pdapi.NewSecure(c.PD(), rpc.Files{})
	require.NoError(t, err)
	addrs, err := rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	cfg := DefaultConfig()
	cfg.Addr, cfg.PD, cfg.DataDir, cfg.Security = addrs[0], c.PD(), t.TempDir(), Security{}
	keepOffline(t, cfg, false, numbered("deleted", 1, "v"), numbered("fresh", 1, "v"))
	accepted := time.Now().UnixMilli()

	db, err := shoal.Open(t.Context(), []string{c.PD()}, shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	key := []byte("deleted0000")
	require.Eventually(t, func() bool {
		now, err := db.Now(t.Context())
		return err == nil && now.Time().UnixMilli() > accepted
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, db.Delete(t.Context(), key))
	client, err := rawclient.OpenTxnIn(t.Context(), "", c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	require.Eventually(t, func() bool {
		_, _ = pd.Collect(t.Context(), 0) // the next poll repeats it
		return !hasRecords(t.Context(), client, key)
	}, 2*time.Minute, 200*time.Millisecond)

	s, err := start(cfg, zap.NewNop())
	require.NoError(t, err)
	defer s.Close()
	_, err = run(cfg, "status", "--wait")
	require.ErrorContains(t, err, "rows were lost")
	require.Equal(t, map[string]uint64{"collected": 1}, s.Status().Lost)
	_, err = db.Get(t.Context(), []byte("fresh0000"))
	require.NoError(t, err)
	_, err = run(cfg, "replay")
	require.ErrorContains(t, err, "--force")
	_, err = db.Get(t.Context(), key)
	require.ErrorIs(t, err, shoal.ErrNotFound)
	_, err = run(cfg, "replay", "--force")
	require.NoError(t, err)
	_, err = db.Get(t.Context(), key)
	require.NoError(t, err)
}

func TestAReplaySparesTheSuccessorOfAKeyspace(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(1))
	pd, err := pdapi.NewSecure(c.PD(), rpc.Files{})
	require.NoError(t, err)
	_, err = pd.CreateKeyspace(t.Context(), "shop")
	require.NoError(t, err)
	addrs, err := rpc.FreeAddresses("127.0.0.1", 1)
	require.NoError(t, err)
	cfg := DefaultConfig()
	cfg.Addr, cfg.PD, cfg.DataDir, cfg.Keyspace, cfg.Security = addrs[0], c.PD(), t.TempDir(), "shop", Security{}
	s, err := start(cfg, zap.NewNop())
	require.NoError(t, err)
	defer s.Close()
	old := []spool.Loser{{Row: numbered("k", 1, "v")[0], Accepted: time.Now().Add(-time.Hour)}}
	var done spool.Replayed
	require.Eventually(t, func() bool {
		done, err = s.Replay(t.Context(), old)
		return err == nil
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, spool.Replayed{Collected: 1}, done)
}

// hasRecords reports whether a key has records. It also returns true if the store does not answer.
func hasRecords(ctx context.Context, c *txnkv.Client, key []byte) bool {
	bo := tikv.NewBackofferWithVars(ctx, 1000, nil)
	at, err := c.GetRegionCache().LocateKey(bo, key)
	if err != nil {
		return true
	}
	req := tikvrpc.NewRequest(tikvrpc.CmdMvccGetByKey, &kvrpcpb.MvccGetByKeyRequest{Key: key})
	res, err := c.SendReq(bo, req, at.Region, time.Second)
	if err != nil {
		return true
	}
	answer := res.Resp.(*kvrpcpb.MvccGetByKeyResponse)
	return answer.RegionError != nil || answer.Error != "" || len(answer.Info.GetWrites()) > 0
}
