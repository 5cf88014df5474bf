package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

// scanned returns the rows that `ctl kv scan` shows.
func scanned(t *testing.T, flags ...string) map[string]string {
	t.Helper()
	var rows []pair
	require.NoError(t, json.Unmarshal([]byte(ctl(t, append([]string{"kv", "scan", "-o", "json"}, flags...)...)), &rows))
	found := make(map[string]string)
	for _, r := range rows {
		found[r.Key] = *r.Value
	}
	return found
}

// remaining returns the TTL of a raw key of a keyspace.
func remaining(t *testing.T, key, keyspace string) time.Duration {
	t.Helper()
	left, err := time.ParseDuration(strings.TrimSpace(ctl(t, "kv", "ttl", key, "--keyspace", keyspace)))
	require.NoError(t, err)
	return left
}

// TestBackupOfKeyspaces backs up a cluster with keyspaces while clients transfer money in one of them.
// Another cluster, in which the keyspaces get other IDs, then has the same keyspaces, states and rows.
func TestBackupOfKeyspaces(t *testing.T) {
	from := shoaltest.Start(t, shoaltest.Stores(3)).PD()
	t.Setenv(endpointsVariable, from)
	created, err := http.Post("http://"+from+api.KeyspacePrefix, "application/json",
		strings.NewReader(`{"name":"shop","config":{"owner":"annabel"}}`))
	require.NoError(t, err)
	require.NoError(t, created.Body.Close())
	for _, name := range []string{"bank", "closed"} {
		ctl(t, "keyspace", "create", name)
	}
	ctl(t, "kv", "put", "apples", "7", "--keyspace", "shop")
	ctl(t, "kv", "put", "session", "open", "--keyspace", "shop", "--ttl", "59m")
	ctl(t, "kv", "put", "apples", "raw", "--keyspace", "DEFAULT")
	ctl(t, "kv", "put", "apples", "closed", "--keyspace", "closed")
	old := map[string]string{"a": "1", "s": "2", "z": "3"}
	for key, value := range old {
		ctl(t, "kv", "put", key, value)
	}
	b := openBankIn(t, "bank", from)
	b.open(t)
	_, err = b.client.SplitRegions(t.Context(), [][]byte{accountKey(accounts / 2)}, false, nil)
	require.NoError(t, err)
	b.moveUntilTheEnd(t)
	ctl(t, "keyspace", "disable", "closed")

	all, one := filepath.Join(t.TempDir(), "all"), filepath.Join(t.TempDir(), "one")
	first := backUp(t, all)
	require.Equal(t, []string{"DEFAULT", "shop", "bank", "closed"}, first.Keyspaces)
	second := backUp(t, one, "--keyspace", "bank")
	require.Equal(t, []string{"bank"}, second.Keyspaces)
	require.EqualValues(t, len(b.all(t, second.Timestamp)), second.Total.Rows)

	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	ctl(t, "keyspace", "create", "another") // has the ID of shop
	ctl(t, "restore", all)
	require.Equal(t, map[string]string{"apples": "7", "session": "open"}, scanned(t, "--keyspace", "shop"))
	require.Greater(t, remaining(t, "session", "shop"), 50*time.Minute)
	require.Equal(t, map[string]string{"apples": "raw"}, scanned(t, "--keyspace", "DEFAULT"))
	require.Equal(t, old, scanned(t))
	require.Empty(t, scanned(t, "--keyspace", "another"))
	restored := openBankIn(t, "bank", to)
	require.Equal(t, b.all(t, first.Timestamp), restored.all(t, now(t, restored.client)))
	require.Contains(t, ctl(t, "keyspace", "show", "closed"), "DISABLED")
	require.Contains(t, ctl(t, "keyspace", "show", "shop", "-o", "json"), "annabel")
	ctl(t, "keyspace", "enable", "closed")
	require.Eventually(t, func() bool {
		value, err := runWith("", "kv", "get", "apples", "--keyspace", "closed")
		return err == nil && value == "closed\n"
	}, time.Minute, 50*time.Millisecond)

	_, err = runWith("", "restore", one)
	require.ErrorContains(t, err, `keyspace "bank" is not empty`)
	require.Equal(t, "OK\n", ctl(t, "kv", "del", "--keyspace", "bank", "--txn", "--all"))
	ctl(t, "restore", all, "--keyspace", "bank")
	require.Equal(t, b.all(t, first.Timestamp), restored.all(t, now(t, restored.client)))
	ctl(t, "restore", one, "--keyspace", "bank2")
	other := openBankIn(t, "bank2", to)
	require.Equal(t, b.all(t, second.Timestamp), other.all(t, now(t, other.client)))
	_, err = runWith("", "restore", all, "--keyspace", "bank2")
	require.ErrorContains(t, err, `the backup has no keyspace "bank2"; it has DEFAULT, bank, closed, shop`)
	_, err = runWith("", "backup", filepath.Join(t.TempDir(), "none"), "--keyspace", "none")
	require.ErrorContains(t, err, `keyspace "none" does not exist`)
	_, err = runWith("", "backup", filepath.Join(t.TempDir(), "later"), "--since", all)
	require.ErrorContains(t, err, "back them up without --since")
}

// TestKeyspacesOfEarlierReleases restores the sample that the first release with backups of keyspaces has
// written.
func TestKeyspacesOfEarlierReleases(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	ctl(t, "restore", "../../../test/compat/testdata/backups/keyspaces")
	require.Equal(t, map[string]string{"apples": "7", "session": "open"}, scanned(t, "--keyspace", "shop"))
	require.Greater(t, remaining(t, "session", "shop"), 50*time.Minute)
	require.Equal(t, map[string]string{"apples": "8"}, scanned(t, "--keyspace", "shop", "--txn"))
	require.Equal(t, map[string]string{"apples": "9"}, scanned(t, "--keyspace", "DEFAULT"))
	require.Equal(t, map[string]string{"apples": "10", "zebras": "11"}, scanned(t))
	require.Contains(t, ctl(t, "keyspace", "show", "closed"), "DISABLED")
}

// A restore of the whole cluster is interrupted, and then one keyspace is restored and used. The first
// command must not continue and overwrite it.
func TestRestoreOfAKeyspaceEndsAnInterruptedOne(t *testing.T) {
	const dir = "../../../test/compat/testdata/backups/keyspaces"
	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	broken := errors.New("broken")
	fail := func(context.Context, backup.Part) error { return broken }
	err := (&options{pd: to, timeout: time.Minute}).withCluster(t.Context(), func(c *backup.Cluster) error {
		_, err := backup.Restore(t.Context(), c, chainOf(t, dir), backup.RestoreOptions{
			Step: func(string) {}, Load: fail, Puts: fail,
		})
		return err
	})
	require.ErrorIs(t, err, broken)
	ctl(t, "restore", dir, "--keyspace", "shop")
	ctl(t, "kv", "put", "apples", "new", "--keyspace", "shop")
	_, err = runWith("", "restore", dir)
	require.ErrorContains(t, err, "the cluster is not empty")
	require.Equal(t, "new", scanned(t, "--keyspace", "shop")["apples"])
}

// TestFromVersion1IntoAKeyspace restores backups of clusters without keyspaces into one keyspace of another
// cluster: raw keys, some of which expire, and transactions. The first restore is interrupted.
func TestFromVersion1IntoAKeyspace(t *testing.T) {
	from := shoaltest.Start(t, shoaltest.Stores(1), func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTTL = true
	}).PD()
	t.Setenv(endpointsVariable, from)
	want := make(map[string]string)
	for _, key := range []string{"", "a", "r", "x", "\u00ff"} {
		key += "key"
		ctl(t, "kv", "put", key, "of "+key)
		want[key] = "of " + key
	}
	ctl(t, "kv", "put", "session", "open", "--ttl", "59m")
	want["session"] = "open"
	ctl(t, "region", "split", "2", "b", "s")
	dir := filepath.Join(t.TempDir(), "backup")
	backUp(t, dir)
	_, err := runWith("", "backup", dir, "--keyspace", "shop")
	require.ErrorContains(t, err, "has no keyspaces: leave --keyspace out")
	_, err = runWith("", "restore", dir, "--keyspace", "shop")
	require.ErrorContains(t, err, "can have no keyspaces")

	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	_, err = runWith("", "restore", dir, "--keyspace", "two words")
	require.ErrorContains(t, err, "1 to 20 letters")
	require.Contains(t, ctl(t, "data"), "the cluster holds nothing", "the mistake changes nothing")
	o := &options{pd: to, timeout: time.Minute}
	broken := errors.New("broken")
	err = o.withCluster(t.Context(), func(c *backup.Cluster) error {
		half := func(ctx context.Context, p backup.Part) error {
			source, n := p.Source, 0
			p.Source = func() (backup.Row, error) {
				if n++; n > 3 {
					return backup.Row{}, io.EOF
				}
				return source()
			}
			require.NoError(t, backup.Puts(to, rpc.Files{}, false)(ctx, p))
			return broken
		}
		_, err := backup.Restore(t.Context(), c, chainOf(t, dir), backup.RestoreOptions{
			Keyspace: "shop", Step: func(string) {}, Progress: func(uint64, uint64) {}, Load: half, Puts: half,
		})
		return err
	})
	require.ErrorIs(t, err, broken)
	require.Len(t, scanned(t, "--keyspace", "shop"), 3)
	require.Contains(t, ctl(t, "restore", dir, "--keyspace", "shop"), "keyspace shop with 5 rows")
	require.Equal(t, want, scanned(t, "--keyspace", "shop"))
	require.Greater(t, remaining(t, "session", "shop"), 50*time.Minute)

	const samples = "../../../test/compat/testdata/backups/"
	ctl(t, "restore", samples+"transactional", "--keyspace", "shop")
	require.Equal(t, "90", scanned(t, "--keyspace", "shop", "--txn")["alice"])
	require.Equal(t, want, scanned(t, "--keyspace", "shop"), "raw keys beside transactions")
	_, err = runWith("", "restore", samples+"transactional")
	require.ErrorContains(t, err, "--keyspace NAME loads it into one")
	require.Equal(t, "OK\n", ctl(t, "kv", "del", "--keyspace", "shop", "--all"))
	require.Empty(t, scanned(t, "--keyspace", "shop"))
	require.NotEmpty(t, scanned(t, "--keyspace", "shop", "--txn"))
	_, err = runWith("", "kv", "del", "--all")
	require.ErrorContains(t, err, "name it with --keyspace")
}

// TestRestoreOfAnyMomentOfAKeyspace follows the changes after a backup of one keyspace. Another keyspace of
// another cluster then has its transactions as they were at a moment, and the raw keys of the backup.
func TestRestoreOfAnyMomentOfAKeyspace(t *testing.T) {
	from := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, from)
	ctl(t, "keyspace", "create", "bank")
	ctl(t, "keyspace", "create", "shop")
	ctl(t, "kv", "put", "apples", "7", "--keyspace", "shop")
	b := openBankIn(t, "shop", from)
	b.open(t)
	dir := filepath.Join(t.TempDir(), "shop")
	backUp(t, dir, "--keyspace", "shop")
	for i := range 20 {
		require.NoError(t, b.moveOnce(t.Context(), i))
	}
	ctl(t, "kv", "put", "account", "other", "--keyspace", "bank", "--txn")
	moment := now(t, b.client)
	want := b.all(t, moment)
	require.NoError(t, b.moveOnce(t.Context(), 0))
	require.Positive(t, follow(t, dir, now(t, b.client)).Rows)

	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	ctl(t, "restore", dir, "--keyspace", "copy", "--until", strconv.FormatUint(moment, 10))
	restored := openBankIn(t, "copy", to)
	require.Equal(t, want, restored.all(t, now(t, restored.client)))
	require.Equal(t, map[string]string{"apples": "7"}, scanned(t, "--keyspace", "copy"))
}
