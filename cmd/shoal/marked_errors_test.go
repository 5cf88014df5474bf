//go:build e2e

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// provokeErrors makes a cluster with TLS refuse requests about the keys of fillMarked. One key stays locked.
func provokeErrors(t *testing.T, c *cluster, tlsDir string) {
	files := rpc.Files{
		CA: filepath.Join(tlsDir, "ca.pem"), Cert: filepath.Join(tlsDir, "client.pem"), Key: filepath.Join(tlsDir, "client.key"),
	}
	cluster, err := client.New(client.Options{PD: c.pd, Files: files})
	require.NoError(t, err)
	defer cluster.Close()
	ctl := c.ctl()
	fails := func(want string, args ...string) {
		t.Helper()
		out, err := ctl(args...).CombinedOutput()
		require.Error(t, err, "%s", out)
		require.Contains(t, string(out), want)
	}

	region := provokeConflicts(t, cluster)
	fails("locked", "kv", "put", mark+"2", mark, "--timeout", "500ms")
	fails("no decimal integer", "kv", "add", mark+"0", "1")
	fails("max key size exceeded", "kv", "put", strings.Repeat(mark, 2000), mark)
	fails("cannot be split", "operator", "add", "split-region", fmt.Sprint(region), "--key", mark+"9")

	gateway := c.waitFor(`(https://\S+/v1)/scan`)[1]
	put, err := http.NewRequest(http.MethodPut, gateway+"/keys/"+mark+"0", strings.NewReader(mark))
	require.NoError(t, err)
	put.Header.Set("If-None-Match", "*")
	res, err := cluster.Security().HTTPClient().Do(put)
	require.NoError(t, err)
	body, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Contains(t, string(body), mark+`0\" exists`, "clients see their keys without marks")

	signer, err := authority.Open(tlsDir)
	require.NoError(t, err)
	stranger, err := signer.Issue("stranger")
	require.NoError(t, err)
	for _, args := range []string{"grant client admin", "grant stranger read", "audit", "enforce"} {
		out, err := ctl(append([]string{"access"}, strings.Fields(args)...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	fails("denied", "--cert", stranger.Cert, "--key", stranger.Key, "placement", "replicas", "--prefix", mark+"5", "1")
	require.Eventually(t, func() bool { // the stores learn of the grants a moment later
		out, _ := ctl("--cert", stranger.Cert, "--key", stranger.Key, "kv", "put", mark+"0", mark).CombinedOutput()
		return strings.Contains(string(out), "denied")
	}, time.Minute, 100*time.Millisecond)
}

// provokeConflicts sends what no command sends: the single steps of transactions, and requests to the wrong
// region. It returns the ID of the region.
func provokeConflicts(t *testing.T, cluster *client.Cluster) (id uint64) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	scheduler, err := cluster.Scheduler(ctx)
	require.NoError(t, err)
	start, err := scheduler.NextTimestamp(ctx)
	require.NoError(t, err)
	key, outside := []byte(mark+"2"), []byte(mark+"9")
	var kv tikvpb.TikvClient
	var to *kvrpcpb.Context
	// expect repeats a request until its answer has a text, because the leader may be moving.
	expect := func(want string, send func() (any, error)) {
		t.Helper()
		var last error
		err := cluster.OnRegion(ctx, memcomparable.Encode(nil, key), func(r client.Region) error {
			conn, err := cluster.Store(ctx, r.Leader.StoreId)
			require.NoError(t, err)
			id, kv = r.Meta.Id, tikvpb.NewTikvClient(conn)
			to = &kvrpcpb.Context{RegionId: id, RegionEpoch: r.Meta.RegionEpoch, Peer: r.Leader}
			resp, err := send()
			last = nil
			if !strings.Contains(fmt.Sprint(resp), want) {
				last = fmt.Errorf("the answer lacks %q: %s", want, fmt.Sprint(resp, ", ", err))
			}
			return last
		}, func(error) error { return nil })
		require.NoError(t, err, last)
	}
	prewrite := func(start uint64, key []byte) func() (any, error) {
		return func() (any, error) {
			resp, err := kv.KvPrewrite(ctx, &kvrpcpb.PrewriteRequest{
				Context: to, StartVersion: start, PrimaryLock: key, LockTtl: 600_000,
				Mutations: []*kvrpcpb.Mutation{{Key: key, Value: []byte(mark)}},
			})
			if err == nil && resp.Size() == 0 {
				return "prewritten", nil
			}
			return resp, err
		}
	}
	expect("conflict", prewrite(start-timestamp.Span(time.Minute), key))
	expect("key_not_in_region", prewrite(start, outside))
	expect("has no lock on key", func() (any, error) {
		return kv.KvCommit(ctx, &kvrpcpb.CommitRequest{
			Context: to, StartVersion: start - 1, CommitVersion: start, Keys: [][]byte{key},
		})
	})
	expect("prewritten", prewrite(start, key))
	expect("locked", func() (any, error) { // it waits, and so is a slow request
		return kv.KvPessimisticLock(ctx, &kvrpcpb.PessimisticLockRequest{
			Context: to, StartVersion: start - 1, ForUpdateTs: start, PrimaryLock: key, WaitTimeout: 150,
			Mutations: []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: key}},
		})
	})
	expect("region_error", func() (any, error) {
		return kv.SplitRegion(ctx, &kvrpcpb.SplitRegionRequest{Context: to, SplitKeys: [][]byte{outside}})
	})
	return id
}

// requireMarkedLogs checks that the logs of all processes have keys only between the marks.
func requireMarkedLogs(t *testing.T, dir string) {
	names, err := filepath.Glob(filepath.Join(dir, "*.log"))
	require.NoError(t, err)
	audits, err := filepath.Glob(filepath.Join(dir, "*", "audit", "*.log"))
	require.NoError(t, err)
	require.NotEmpty(t, audits)
	logs, all := make(map[string][]byte), ""
	for _, name := range append(names, audits...) {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		all += string(text)
		logs[name] = regexp.MustCompile(`‹[^›\n]*›`).ReplaceAll(text, nil)
	}
	requireUnmarked(t, logs)
	for _, logged := range []string{"which had locked key ‹", "split region at key ‹", "replicas-‹", "stranger"} {
		require.True(t, strings.Contains(all, logged), "no log has %q", logged)
	}
}
