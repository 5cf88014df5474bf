//go:build e2e

package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/bulk"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

// transcript collects what several goroutines write.
type transcript struct {
	mu   sync.Mutex
	text []byte
}

func (w *transcript) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text = append(w.text, p...)
	return len(p), nil
}

func (w *transcript) say(text string) { _, _ = fmt.Fprintln(w, text) }

func (w *transcript) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return string(w.text)
}

// run runs a command, and adds all that it prints and its error.
func (w *transcript) run(ctx context.Context, args ...string) (string, error) {
	cmd, out := Command(), new(bytes.Buffer)
	cmd.SetOut(io.MultiWriter(w, out))
	cmd.SetErr(w)
	cmd.SetArgs(args)
	err := cmd.ExecuteContext(ctx)
	w.say(fmt.Sprint(err))
	return out.String(), err
}

func newCluster(t *testing.T) string {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, pd)
	return pd
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); <-time.After(20 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), what)
	}
}

// An encrypted backup of keyspaces with its log goes to an object store that fails often. A restore that is
// interrupted during the replay continues, and gives the state of the moment, with a keyspace that is younger
// than the backup and with the newest settings.
func TestBackupInAnObjectStore(t *testing.T) {
	server, from, said := s3test.Start(t), newCluster(t), new(transcript)
	url, key, other := server.URL("a/b"), filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "other")
	ctl(t, "backup", "--new-key", key)
	ctl(t, "backup", "--new-key", other)
	with := func(ctx context.Context, verb string, args ...string) (string, error) {
		return said.run(ctx, append([]string{verb, url, "--crypter.key-file", key}, args...)...)
	}
	fails := func(want string, args ...string) {
		t.Helper()
		_, err := with(t.Context(), "restore", args...)
		require.ErrorContains(t, err, want)
	}
	ctl(t, "keyspace", "create", "shop")
	ctl(t, "kv", "put", "marked-raw", "marked value", "--keyspace", "shop", "--txn=false")
	shop := openBankIn(t, "shop", from)
	shop.open(t)
	server.Inject(s3test.Sometimes(1, 6, s3test.Unavailable, s3test.Reset, s3test.LostAnswer, s3test.CutBody))
	_, err := with(t.Context(), "backup", "--keep", "1h")
	require.NoError(t, err)
	for i := range 20 {
		require.NoError(t, shop.moveOnce(t.Context(), i))
	}
	ctl(t, "keyspace", "create", "young")
	ctl(t, "kv", "put", "marked-key", "marked change", "--keyspace", "young", "--txn")
	moment := now(t, shop.client)
	want := shop.all(t, moment)
	require.NoError(t, shop.moveOnce(t.Context(), 0))
	ctl(t, "config", "set", "leader-schedule-limit", "7")
	last := now(t, shop.client)
	_, err = apiOf(t, from).SetRules(t.Context(), []*placement.Rule{shopRule(t, from)})
	require.NoError(t, err)
	eventually(t, "short runs of the log reach the last commit", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		out, err := with(ctx, "backup", "--log", "-o", "json")
		var s shownChanges
		return err == nil && json.Unmarshal([]byte(out), &s) == nil && s.Until >= last
	})
	server.Inject(nil)
	health := ctl(t, "health", "-o", "json")
	require.Contains(t, health, `"destination": "s3://backups/a/b?endpoint=`+server.Endpoint+`"`)
	for _, name := range server.Names("") {
		require.True(t, strings.HasSuffix(name, ".age"), name)
		require.NotContains(t, string(server.Read(name)), "marked")
	}

	to := newCluster(t)
	_, err = said.run(t.Context(), "restore", url)
	require.ErrorContains(t, err, "is encrypted: name the file with its key")
	fails("no key in "+other+" decrypts", "--crypter.key-file", other)
	checkDamage(t, server, func(args ...string) error {
		_, err := with(t.Context(), "restore", args...)
		return err
	})
	require.Contains(t, ctl(t, "data"), "the cluster holds nothing")

	ctl(t, "keyspace", "create", "first") // so the others get other IDs
	var loaded atomic.Bool
	fails("schedule.leader-schedule-limit = 7; placement: rule pd/shop): add --with config,placement", "--until", fmt.Sprint(moment))
	server.Inject(func(r *http.Request) s3test.Fault {
		if strings.Contains(r.URL.Path, ".snap") {
			loaded.Store(true)
		}
		if strings.Contains(r.URL.Path, "/changes/") && loaded.CompareAndSwap(true, false) {
			return s3test.Denied
		}
		return s3test.None
	})
	fails("the backup is loaded, and its changes in part", "--until", fmt.Sprint(moment), "--without", "config,placement")
	server.Inject(nil)
	fails(fmt.Sprint("continue it with --until ", moment), "--until", "backup")
	_, err = with(t.Context(), "restore", "--until", fmt.Sprint(moment), "--with", "config,placement,grants")
	require.NoError(t, err)
	restored := openBankIn(t, "shop", to)
	require.Equal(t, want, restored.all(t, now(t, restored.client)))
	require.Equal(t, map[string]string{"marked-key": "marked change"}, scanned(t, "--keyspace", "young", "--txn"))
	require.Equal(t, map[string]string{"marked-raw": "marked value"}, scanned(t, "--keyspace", "shop"))
	require.Regexp(t, `"leader-schedule-limit",\s+"value": "7"`, ctl(t, "config", "show", "-o", "json"))
	rules, err := apiOf(t, to).Rules(t.Context())
	require.NoError(t, err)
	require.Contains(t, rules, shopRule(t, to))
	fails("the cluster is not empty", "--until", fmt.Sprint(moment))
	require.NotContains(t, strings.ToLower(said.String()+health), "marked")
}

func apiOf(t *testing.T, pd string) *pdapi.Client {
	client, err := pdapi.New(pd)
	require.NoError(t, err)
	return client
}

// shopRule returns a placement rule for the transactions of the keyspace shop in a cluster.
func shopRule(t *testing.T, pd string) *placement.Rule {
	shop, err := apiOf(t, pd).Keyspace(t.Context(), "shop")
	require.NoError(t, err)
	start, end := keyspace.Range(keyspace.Txn, shop.ID)
	return &placement.Rule{GroupID: "pd", ID: "shop", Index: 1, Override: true, StartKey: start, EndKey: end, Role: placement.Voter, Count: 1}
}

// checkDamage flips, cuts, swaps and removes one object of each kind.
func checkDamage(t *testing.T, server *s3test.Server, restore func(args ...string) error) {
	require.NoError(t, restore("--check"))
	names := server.Names("")
	for _, kind := range []string{".snap", backup.ManifestName, "cluster.json", "changes/"} {
		name := names[slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, kind) })]
		whole := server.Read(name)
		flipped := bytes.Clone(whole)
		flipped[len(flipped)-20] ^= 1
		damages := [][]byte{flipped, whole[:len(whole)-1], server.Read(names[1])}
		if kind != "changes/" { // it may be the last chunk
			damages = append(damages, nil)
		}
		for _, damaged := range damages {
			server.Write(name, damaged)
			err := restore("--check")
			require.ErrorContains(t, err, strings.TrimSuffix(filepath.Base(name), ".age"))
			if kind != ".snap" {
				require.Error(t, restore("--until", "latest"))
			}
		}
		server.Write(name, whole)
	}
}

// A writer is paused for three minutes before its manifest, on a server that ignores conditions. A second one
// waits, takes over, and writes no file again. Both leave a whole backup.
func TestTwoWriters(t *testing.T) {
	server, pd, said := s3test.Start(t), newCluster(t), new(transcript)
	openBank(t, pd).open(t)
	ctl(t, "region", "split", "2", "account/0500")
	paused, resume := make(chan struct{}), make(chan struct{})
	var manifests atomic.Int64
	server.Inject(func(r *http.Request) s3test.Fault {
		r.Header.Del("If-None-Match")
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, backup.ManifestName) && manifests.Add(1) == 1 {
			close(paused)
			select {
			case <-resume:
			case <-r.Context().Done():
			}
		}
		return s3test.None
	})
	write := func(host string) <-chan error {
		done, place := make(chan error, 1), placeOf(t, server.URL("p"))
		go func() {
			done <- (&options{pd: pd, timeout: time.Minute}).withCluster(t.Context(), func(c *backup.Cluster) error {
				_, err := backup.Write(t.Context(), c, place, backup.Options{
					Host: host, Warn: said.say, Begin: func(uint64) {}, Progress: func(uint64, uint64) {},
				})
				return err
			})
		}()
		return done
	}
	first := write("first")
	<-paused
	second := write("second")
	eventually(t, "the second one waits", func() bool { return strings.Contains(said.String(), "on first does the same work") })
	server.Advance(3 * time.Minute)
	require.NoError(t, <-second)
	before := chainOf(t, server.URL("p"))[0]
	require.Contains(t, ctl(t, "restore", server.URL("p"), "--check"), "the backup is whole")
	close(resume)
	require.NoError(t, <-first)
	require.Contains(t, ctl(t, "restore", server.URL("p"), "--check"), "the backup is whole")
	after := chainOf(t, server.URL("p"))[0]
	require.Equal(t, []any{before.ID, before.Total}, []any{after.ID, after.Total}, "a log of either belongs to both")
}

func loadRow(t *testing.T, loader *bulk.Loader, key string) {
	rows := []bulk.Row{{Key: []byte(key), Value: []byte("loaded")}}
	_, err := loader.Load(t.Context(), func() (row bulk.Row, err error) {
		if len(rows) == 0 {
			return row, io.EOF
		}
		row, rows = rows[0], nil
		return row, nil
	})
	require.NoError(t, err)
}

// A bulk load after the base is among the changes, as are empty values. One that began before the base has
// rows that neither backup would contain.
func TestSinceWithBulkLoadsAndEmptyValues(t *testing.T) {
	pd, dir := newCluster(t), t.TempDir()
	client, base, later := openBank(t, pd).client, filepath.Join(dir, "1"), filepath.Join(dir, "2")
	open := func() *bulk.Loader {
		loader, err := bulk.Open(t.Context(), connect.To(t, pd), bulk.Options{Txn: true})
		require.NoError(t, err)
		return loader
	}
	ctl(t, "kv", "put", "--txn", "emptied", "1")
	putEmpty(t, client, "deleted")
	putEmpty(t, client, "stays")
	backUp(t, base, "--keep", "1h")
	putEmpty(t, client, "emptied")
	ctl(t, "kv", "del", "deleted")
	slow := open()
	loadRow(t, slow, "first")
	backUp(t, later, "--since", base, "--keep", "1h")
	loadRow(t, slow, "second")
	_, err := runWith("", "backup", filepath.Join(dir, "3"), "--since", later)
	require.ErrorContains(t, err, "a bulk load ran while")
	require.EqualValues(t, 4, backUp(t, t.TempDir()).Total.Rows, "the advised full backup has all rows")

	restored := openBank(t, newCluster(t))
	ctl(t, "restore", base, later)
	require.Equal(t, map[string]string{"emptied": "", "stays": "", "first": "loaded"}, restored.all(t, now(t, restored.client)))
}

// A backup that release 0.3.0 has begun is completed. Its log continues, and a file with a damaged first
// record is not touched.
func TestDirectoryOfAnEarlierReleaseContinues(t *testing.T) {
	pd, dir := newCluster(t), t.TempDir()
	b := openBank(t, pd)
	b.open(t)
	ctl(t, "region", "split", "2", "account/0500")
	backUp(t, dir, "--keep", "1h")
	m := chainOf(t, dir)[0]
	for _, name := range []string{"cluster.json", m.Files[1].Name} {
		require.NoError(t, os.Remove(filepath.Join(dir, name)))
	}
	require.NoError(t, os.Rename(filepath.Join(dir, m.Files[0].Name), filepath.Join(dir, "000001.snap")))
	m.Format, m.Ended, m.Total, m.EmptyValues, m.Files = 1, time.Time{}, backup.Total{}, false, m.Files[:1]
	m.Files[0].Name, m.Files[0].EmptyValues = "000001.snap", false
	text, err := json.Marshal(m)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, backup.ManifestName), text, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	require.Equal(t, m.ID, backUp(t, dir, "--keep", "1h").ID)
	require.Equal(t, "000001.snap", chainOf(t, dir)[0].Files[0].Name)

	file, damaged := filepath.Join(dir, "changes", fmt.Sprintf("%020d.changes", m.Timestamp)), []byte("a record that is damaged")
	require.NoError(t, os.Mkdir(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, damaged, 0o600))
	require.NoError(t, b.moveOnce(t.Context(), 0))
	moment := now(t, b.client)
	follow(t, dir, moment)
	still, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, damaged, still)
	backUp(t, filepath.Join(t.TempDir(), "later"), "--since", dir)
	restored := openBank(t, newCluster(t))
	ctl(t, "restore", dir, "--until", "latest")
	require.Equal(t, b.all(t, moment), restored.all(t, now(t, restored.client)))
}
