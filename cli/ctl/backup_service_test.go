//go:build e2e

package ctl

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

const sampleBackups = "../../test/compat/testdata/backups/"

// addGeneration makes a backup as a good generation in a directory, and returns its path.
func addGeneration(t *testing.T, place string) string {
	dir := filepath.Join(t.TempDir(), "backup")
	backUp(t, dir, "--keep", "1h")
	m := chainOf(t, dir)[0]
	named := filepath.Join(place, (&backup.Generation{Cluster: m.Cluster, Timestamp: m.Moment()}).Name())
	require.NoError(t, os.Rename(dir, named))
	require.NoError(t, os.WriteFile(filepath.Join(named, "checked"), nil, 0o600))
	return named
}

// The drill passes after a service has got a key, but no plaintext generation can follow the encrypted ones.
func TestPlaintextGenerationsBeforeEncryptedOnes(t *testing.T) {
	newCluster(t)
	place, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
	ctl(t, "kv", "put", "a", "1")
	ctl(t, "backup", "--new-key", key)
	plain := addGeneration(t, place)
	fail(t, "is not encrypted", "restore", place, "--check", "--crypter.key-file", key)
	runUntil(t, "is good", "backup", place, "--every", "1s", "--crypter.key-file", key)
	drills := [][]string{{"backup", place, "--list"}, {"restore", place, "--check"}}
	for _, drill := range drills {
		require.Contains(t, succeed(t, append(drill, "--crypter.key-file", key)...), plain+" is older")
		succeed(t, drill[0], plain, drill[2])
		fail(t, "", drill...)
	}
	addGeneration(t, place)
	for _, drill := range drills {
		fail(t, "", append(drill, "--crypter.key-file", key)...)
	}
}

// interruptLoad begins a restore into a keyspace, and ends it before the first row.
func interruptLoad(t *testing.T, pd, dir, keyspace string) {
	refuse := func(context.Context, backup.Part) error { return os.ErrClosed }
	err := (&options{pd: pd, timeout: time.Minute}).withCluster(t.Context(), func(c *backup.Cluster) error {
		_, err := backup.Restore(t.Context(), c, chainOf(t, dir), backup.RestoreOptions{
			Keyspace: keyspace, Step: func(string) {}, Load: refuse, Puts: refuse,
		})
		return err
	})
	require.ErrorIs(t, err, os.ErrClosed)
}

// A service for raw keys waits for a restore, saves later settings, and makes room in a full bucket.
func TestServiceWithoutALog(t *testing.T) {
	server, pd := s3test.Start(t), newCluster(t)
	url, daily := server.URL("p"), backup.Schedule{Every: 24 * time.Hour}
	source, repair := damagedCopy(t, sampleBackups+"raw")
	fail(t, "run the command again when the file is replaced by a good copy", "restore", source)
	said, stop := serve(t, pd, url, daily)
	said.await(t, "a restore has not ended", 1)
	require.NotContains(t, said.String(), "writing generation")
	repair()
	ctl(t, "restore", source)
	said.await(t, fmt.Sprintf("is good: %d rows", chainOf(t, source)[0].Total.Rows), 1)
	stop()

	ctl(t, "config", "set", "leader-schedule-limit", "7")
	_, stop = serve(t, pd, url, daily)
	good := "p/" + generationsIn(t, url, "good")[0].Generation
	eventually(t, "the new settings are saved", func() bool { return len(server.Names(good+"/cluster-")) > 0 })
	stop()

	server.Write(good+"/"+backup.ManifestName, nil)
	said, stop = serve(t, pd, url, daily)
	said.await(t, "is good", 1)
	stop()

	server.Advance(-25 * time.Hour)
	server.Write(good+"/expired", []byte("x"))
	server.Advance(25 * time.Hour)
	server.Inject(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodPut {
			return s3test.Denied
		}
		return s3test.None
	})
	said, _ = serve(t, pd, url, daily)
	said.await(t, "is deleted", 1)
	require.Empty(t, server.Names(good))
	require.False(t, placeOf(t, url).KeepsVersions(t.Context()))
	server.KeepVersions()
	require.True(t, placeOf(t, url).KeepsVersions(t.Context()))
}

// The restore of a keyspace stops only the backups of that keyspace. The service of another keyspace is no
// spare.
func TestBackupsBesideAnotherKeyspace(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	interruptLoad(t, pd, sampleBackups+"transactional", "shop")
	fail(t, "a restore has not ended", "backup", t.TempDir(), "--keyspace", "shop")
	require.Contains(t, succeed(t, "backup", t.TempDir()), "keyspaces that were being restored: shop")
	said, _ := serve(t, pd, place, backup.Schedule{Every: time.Hour, Options: backup.Options{Keyspace: "DEFAULT", Host: "first"}})
	said.await(t, "is good", 1)
	fail(t, "another --keyspace: choose another place", "backup", place, "--every", "1h", "--keyspace", "shop")
}

// While the older log reaches further, the latest state has its commits, and the newer generation's raw keys.
func TestLatestHasTheNewestRawKeys(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	put := func(key, value string) {
		ctl(t, "kv", "put", key, value, "--keyspace", "shop", "--txn=false")
		ctl(t, "kv", "put", key, value, "--keyspace", "shop", "--txn")
	}
	ctl(t, "keyspace", "create", "shop")
	put("a", "1")
	older := addGeneration(t, place)
	put("a", "2")
	addGeneration(t, place)
	put("b", "3")
	follow(t, older, now(t, openBank(t, pd).client))
	require.Contains(t, succeed(t, "backup", place, "--list"), "with the log of "+filepath.Base(older))
	newCluster(t)
	ctl(t, "restore", place)
	require.Equal(t, map[string]string{"a": "2"}, scanned(t, "--keyspace", "shop"))
	require.Equal(t, map[string]string{"a": "2", "b": "3"}, scanned(t, "--keyspace", "shop", "--txn"))
}

// The largest value that the stores accept comes back beside small ones, in each way that joins rows.
func TestLargestValueIsRestored(t *testing.T) {
	const limit = 32 << 10
	pd := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Raftstore.RaftEntryMaxSize = limit
	}).PD()
	t.Setenv(endpointsVariable, pd)
	client, dir := openBank(t, pd).client, t.TempDir()
	ctl(t, "kv", "put", "--txn", "a/1", "1")
	backUp(t, dir, "--keep", "1h")
	ctl(t, "kv", "put", "a/2", strings.Repeat("x", 1000))
	for size := limit; ; size-- {
		txn, err := client.Begin()
		require.NoError(t, err)
		txn.SetEnable1PC(true)
		require.NoError(t, txn.Set([]byte("a/3"), slices.Repeat([]byte("x"), size)))
		if err := txn.Commit(t.Context()); !kvclient.ExceedsLimit(err) {
			require.NoError(t, err)
			break
		}
	}
	follow(t, dir, now(t, client))
	want := scanned(t)
	ctl(t, "restore", dir, "--until", "latest", "--prefix", "a/", "--to-prefix", "b/")
	require.Equal(t, want["a/3"], scanned(t)["b/3"])
	longer := fail(t, "raise the stores' limit", "restore", dir, "--until", "latest", "--prefix", "a/", "--to-prefix", "a-longer-prefix/")
	deleteAll(t)
	ctl(t, "restore", dir, "--until", "latest")
	require.Equal(t, want, scanned(t))

	ctl(t, "data", "keyspaces")
	rows := "key,value\n1," + want["a/2"] + "\n2," + want["a/3"][500:] + "\n"
	for _, kind := range []string{"--txn=false", "--txn"} {
		_, err := runWith(rows, "kv", "import", "-", "--format", "csv", "--keyspace", "DEFAULT", kind)
		require.NoError(t, err)
	}
	newCluster(t)
	longer.again()
}
