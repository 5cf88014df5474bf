//go:build e2e

// Package services tests that gateway, backup service, spool and watchers outlive changes of their cluster.
package services

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/watch"
)

// site is a cluster with TLS, and services that know only its first scheduler. None of them ever restarts.
type site struct {
	*process.Cluster
	t                     *testing.T
	files                 rpc.Files
	http                  *http.Client
	gateway, spool, place string
	backups               *process.Process
}

func start(t *testing.T, schedulers int) *site {
	t.Parallel()
	bin, at, files := process.Binary(t), process.FreeAddresses(t, 2), issue(t)
	security, err := rpc.NewSecurity(files, zap.NewNop())
	require.NoError(t, err)
	config := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(config, []byte("[raftstore]\npd-store-heartbeat-tick-interval = '200ms'\n"), 0o600))
	s := &site{t: t, files: files, http: security.HTTPClient(), place: t.TempDir()}
	s.gateway, s.spool = "https://"+at[0], "http://"+at[1]
	s.Cluster = process.Setup{
		Schedulers: schedulers, Stores: 1, Members: files, Client: files, StoreFlags: []string{"--config", config},
	}.Start(t, bin)
	s.Run("ctl", "keyspace", "create", "shop")
	s.Run("ctl", "kv", "put", "a", "first", "--keyspace", "shop", "--txn")
	service := func(args ...string) *process.Process {
		args = append(args, "--pd", s.Endpoints()[0], "--cacert", files.CA, "--cert", files.Cert, "--key", files.Key)
		return process.Start(t, filepath.Join(t.TempDir(), args[0]+".log"), bin, args...)
	}
	service("http", "--addr", at[0], "--drain", "0s")
	service("spool", "--addr", at[1], "--keyspace", "shop", "--data-dir", t.TempDir())
	s.backups = service("ctl", "backup", s.place, "--every", "3s")
	s.works()
	return s
}

// issue returns a certificate of a new authority.
func issue(t *testing.T) rpc.Files {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := a.Issue("member", "127.0.0.1")
	require.NoError(t, err)
	return files
}

const shop = "/v1/keyspaces/shop/txn"

// await repeats a request until its status and body match a pattern.
func (s *site) await(method, url, body, pattern string) (header http.Header) {
	s.t.Helper()
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		req, _ := http.NewRequest(method, url, strings.NewReader(body))
		res, err := s.http.Do(req)
		require.NoError(t, err)
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		require.Regexp(t, pattern, fmt.Sprintf("%d %s", res.StatusCode, text))
		header = res.Header
	}, time.Minute, 100*time.Millisecond)
	return header
}

func (s *site) works() {
	s.t.Helper()
	generations := func() int { return strings.Count(s.backups.Output(), " is good") }
	before := generations()
	s.await("PUT", s.gateway+shop+"/keys/b?timeout=1s", "1", "^204")
	s.await("GET", s.gateway+"/health", "", "^200")
	s.await("POST", s.spool+"/write", `{"key":"c","value":"1"}`, "^200")
	require.Eventually(s.t, func() bool { return generations() > before }, time.Minute, 50*time.Millisecond)
}

func (s *site) now() string {
	return s.await("GET", s.gateway+shop+"/scan", "", "^200").Get("Shoal-Timestamp")
}

func (s *site) refusesAsTooOld(ts string) {
	s.await("GET", s.gateway+shop+"/scan?at="+ts, "", "^410.*too_old")
	s.await("GET", s.gateway+shop+"/watch?wait=1s&from="+ts, "", "^410.*too_old")
	out, _ := s.Command("ctl", "watch", "--keyspace", "shop", "--txn", "--from", ts, "--until", s.now()).CombinedOutput()
	require.Contains(s.t, string(out), "not complete any more")
}

// follow starts watch.Follow with the first scheduler. Its result waits until the copy has a key.
func (s *site) follow() (awaitKey func(string)) {
	o := watch.Options{Keyspace: "shop", Txn: true}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = s.files.CA, s.files.Cert, s.files.Key
	var keys sync.Map
	var following sync.WaitGroup
	s.t.Cleanup(following.Wait)
	following.Go(func() {
		s.t.Log(watch.Follow(s.t.Context(), s.Endpoints()[:1], o, func(b watch.Batch) error {
			for _, c := range b.Changes {
				keys.Store(string(c.Key), true)
			}
			return nil
		}))
	})
	return func(key string) {
		require.Eventually(s.t, func() bool {
			_, found := keys.Load(key)
			return found
		}, time.Minute, 50*time.Millisecond, "the copy lacks %q", key)
	}
}

func TestANewAuthorityAndALostScheduler(t *testing.T) {
	s, next := start(t, 3), issue(t)
	txn, err := rawclient.OpenTxn(t.Context(), s.Endpoints()[0], s.files, false)
	require.NoError(t, err)
	defer txn.Close()
	awaitKey := s.follow()
	awaitKey("a")
	for _, p := range s.Processes() {
		p.Kill()
	}
	for from, to := range map[string]string{next.CA: s.files.CA, next.Cert: s.files.Cert, next.Key: s.files.Key} {
		require.NoError(t, os.Rename(from, to))
	}
	for _, p := range slices.Concat(s.Schedulers[1:], s.Stores) {
		p.Start()
	}
	s.works()
	s.await("PUT", s.gateway+"/v1/keyspaces/shop/raw/keys/b", "1", "^204") // this needs a new client
	require.Eventually(t, func() bool {
		_, err := txn.GetSafePointKV().Get(tikv.GcSavedSafePoint)
		return err == nil
	}, time.Minute, 50*time.Millisecond, "a client that cannot read the safe point soon refuses all reads")

	rows := filepath.Join(t.TempDir(), "rows.csv")
	require.NoError(t, os.WriteFile(rows, []byte("key,value\nloaded,1\n"), 0o600))
	s.Run("ctl", "kv", "import", rows, "--ingest", "--keyspace", "shop", "--txn")
	awaitKey("loaded") // after this gap, Follow opens another watcher

	before := s.now()
	s.Run("ctl", "keyspace", "disable", "shop")
	s.Run("ctl", "keyspace", "delete", "shop", "--confirm", "shop")
	s.Run("ctl", "keyspace", "create", "shop")
	s.refusesAsTooOld(before)
}

func TestARestoreIntoANewCluster(t *testing.T) {
	s := start(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	o := watch.Options{Keyspace: "shop", Txn: true}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = s.files.CA, s.files.Cert, s.files.Key
	w, err := watch.Open(ctx, s.Endpoints(), o)
	require.NoError(t, err)
	defer w.Close()
	before := s.now()
	for _, p := range s.Processes() {
		p.Kill()
	}
	s.await("POST", s.spool+"/write?consistency=any", `{"key":"a","value":"kept"}`, "^202")
	s.await("GET", s.gateway+"/health", "", "^200")
	require.NoError(t, os.RemoveAll(s.StoreDir(0)))
	require.NoError(t, os.RemoveAll(filepath.Join(s.Dir, "scheduler-1")))
	for _, p := range s.Processes() {
		p.Start()
	}
	s.WaitWhole()

	const both = `^503.*another cluster \(\d+\).* cluster \d+`
	s.await("GET", s.gateway+"/health", "", both)
	s.await("PUT", s.gateway+"/v1/keys/b", "1", both)
	s.await("GET", s.spool+"/status", "", "another cluster")
	require.Eventually(t, func() bool { return strings.Contains(s.backups.Output(), "another cluster") },
		time.Minute, 50*time.Millisecond)
	require.Contains(t, s.Run("ctl", "health"), "No backup is known")

	s.Run("ctl", "restore", s.place)
	s.works()
	s.await("GET", s.gateway+shop+"/keys/a", "", "^200 kept")
	s.refusesAsTooOld(before)
	for err == nil {
		_, err = w.Next(ctx)
	}
	require.ErrorAs(t, err, new(*watch.TooOldError))
}
