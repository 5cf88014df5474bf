//go:build e2e

package ctl

import (
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
)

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
	ctl(t, "kv", "put", "apples", "7", "--keyspace", "shop", "--txn=false")
	ctl(t, "kv", "put", "session", "open", "--keyspace", "shop", "--ttl", "59m", "--txn=false")
	ctl(t, "kv", "put", "apples", "raw", "--keyspace", "DEFAULT", "--txn=false")
	ctl(t, "kv", "put", "apples", "closed", "--keyspace", "closed", "--txn=false")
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
	ctl(t, "restore", all, "--without", "config")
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
	require.Regexp(t, `^OK: deleted [1-9]`, ctl(t, "kv", "del", "--keyspace", "bank", "--txn", "--all"))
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

// TestRestoreOfAnyMomentOfAKeyspace follows the changes after a backup of one keyspace. Another keyspace of
// another cluster then has its transactions as they were at a moment, and the raw keys of the backup.
func TestRestoreOfAnyMomentOfAKeyspace(t *testing.T) {
	from := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, from)
	ctl(t, "keyspace", "create", "bank")
	ctl(t, "keyspace", "create", "shop")
	ctl(t, "kv", "put", "apples", "7", "--keyspace", "shop", "--txn=false")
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
