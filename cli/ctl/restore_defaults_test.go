//go:build e2e

package ctl

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

// Neither the deletion of a keyspace nor the copy of one is a gap in the log of a service.
func TestRoutineCommandsLeaveNoGap(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	for _, name := range []string{"leaves", "stays"} {
		ctl(t, "keyspace", "create", name)
		ctl(t, "kv", "put", "order/1", "a", "--keyspace", name, "--txn")
	}
	client := openBank(t, pd).client
	said, stop := serve(t, pd, place, backup.Schedule{Every: time.Hour, Log: true, MaxLag: time.Hour})
	said.await(t, "is good", 1)
	eventually(t, "the log runs", func() bool { return generationsIn(t, place, "good")[0].Until > generationsIn(t, place, "good")[0].From })
	one := filepath.Join(t.TempDir(), "one")
	backUp(t, one, "--keyspace", "stays")
	ctl(t, "restore", one, "--keyspace", "copy")
	ctl(t, "keyspace", "create", "brief")
	for _, name := range []string{"leaves", "brief"} {
		ctl(t, "kv", "put", "late", "b", "--keyspace", name, "--txn")
	}
	written := now(t, client)
	ctl(t, "kv", "put", "after-the-writes", "1", "--keyspace", "DEFAULT", "--txn") // an idle log advances slowly
	eventually(t, "the log has the writes", func() bool { return generationsIn(t, place, "good")[0].Until >= written })
	for _, name := range []string{"leaves", "brief"} {
		ctl(t, "keyspace", "disable", name)
		ctl(t, "keyspace", "delete", name, "--confirm", name)
	}
	said.await(t, "the deletion of a keyspace", 1)
	ctl(t, "kv", "put", "order/2", "b", "--keyspace", "stays", "--txn")
	end := now(t, client)
	ctl(t, "kv", "put", "after-the-end", "1", "--keyspace", "DEFAULT", "--txn") // an idle log advances slowly
	eventually(t, "the log has all", func() bool { return generationsIn(t, place, "good")[0].Until >= end })
	stop()
	require.NotContains(t, said.String(), "a new generation follows")
	ctl(t, "restore", place, "--check")

	newCluster(t)
	deleted := fail(t, `keyspace "leaves" was deleted before`, "restore", place, "--keyspace", "leaves")
	require.Contains(t, succeed(t, "restore", place), "keyspace leaves is left out")
	require.NotContains(t, ctl(t, "keyspace", "list"), "leaves")
	require.Equal(t, map[string]string{"order/1": "a", "order/2": "b"}, scanned(t, "--keyspace", "stays", "--txn"))
	require.Equal(t, map[string]string{"order/1": "a"}, scanned(t, "--keyspace", "copy", "--txn"))
	deleted.until()
	require.Equal(t, map[string]string{"order/1": "a", "late": "b"}, scanned(t, "--keyspace", "leaves", "--txn"))

	// No full backup has this keyspace.
	fail(t, `keyspace "brief" was deleted before`, "restore", place, "--keyspace", "brief").until()
	require.Equal(t, map[string]string{"late": "b"}, scanned(t, "--keyspace", "brief", "--txn"))
}

// Each key has the same expiry after a restore, whether the backup or its log has the last write.
func TestRestoreKeepsWhichKeysExpire(t *testing.T) {
	pd, dir := newCluster(t), filepath.Join(t.TempDir(), "backup")
	client := openBank(t, pd).client
	keys, err := kvclient.Open(t.Context(), connect.To(t, pd), kvclient.Options{})
	require.NoError(t, err)
	defer keys.Close(t.Context())
	put := func(key string, flags ...string) {
		ctl(t, append([]string{"kv", "put", key, "v", "--txn"}, flags...)...)
	}
	const id = lease.ID(7)
	_, err = lease.Begin(keys.LeaseStore(), now(t, client)).Grant(t.Context(), id, time.Hour)
	require.NoError(t, err)
	put("k/leased", "--lease", id.String())
	for _, key := range []string{"k/session", "k/paid", "k/paid-later", "k/trial-again"} {
		put(key, "--ttl", "3h")
	}
	put("k/paid")
	put("k/trial-again")
	put("k/brief", "--ttl", "3s")
	ctl(t, "backup", dir, "--keep", "1h")
	put("k/paid-later")
	put("k/trial-again", "--ttl", "3h")
	put("k/logged", "--ttl", "3h")
	put("k/logged-paid", "--ttl", "3h")
	put("k/logged-paid")
	follow(t, dir, now(t, client))
	expiring := func(prefix string) map[string]bool {
		found := make(map[string]bool)
		for key := range scanned(t, "--prefix", prefix) {
			if name := key[len(prefix):]; name != "brief" {
				found[name] = ctl(t, "kv", "ttl", key)[0] <= '9'
			}
		}
		return found
	}
	want := expiring("k/")
	require.Equal(t, map[string]bool{
		"leased": true, "session": true, "paid": false, "paid-later": false, "trial-again": true, "logged": true, "logged-paid": false,
	}, want)

	eventually(t, "a key expires", func() bool { return scanned(t)["k/brief"] == "" })
	expired := fail(t, "have expired or had a lease", "restore", dir, "--until", "backup", "--prefix", "k/brief", "--to-prefix", "back")
	expired.again(expired.advice(`(--permanent)`)...)
	require.Equal(t, "v", scanned(t)["back"])
	require.Contains(t, succeed(t, "restore", dir, "--prefix", "k/", "--to-prefix", "copy/"), "left out 1 key with a lease")
	copies := expiring("copy/")
	require.NotContains(t, copies, "leased")
	copies["leased"] = true
	require.Equal(t, want, copies)

	newCluster(t)
	ctl(t, "restore", dir)
	require.Equal(t, want, expiring("k/"))
	newCluster(t)
	ctl(t, "restore", dir, "--until", "backup")
	require.Equal(t, map[string]bool{
		"leased": true, "session": true, "paid": false, "paid-later": true, "trial-again": false,
	}, expiring("k/"))
}

func TestRestoreAsksAboutSettingsThatDiffer(t *testing.T) {
	newCluster(t)
	ctl(t, "kv", "put", "--txn", "a", "1")
	ctl(t, "config", "set", "location-labels", "dc")
	dir := filepath.Join(t.TempDir(), "backup")
	backUp(t, dir)
	newCluster(t)
	differs := fail(t, "replication.location-labels = dc", "restore", dir)
	require.Contains(t, ctl(t, "data"), "the cluster holds nothing")
	differs.again(differs.advice(`(--without \S+)`)...)
	require.NotContains(t, ctl(t, "config", "show", "-o", "json"), `"dc"`)
	deleteAll(t)
	differs.again(differs.advice(`(--with \S+)`)...)
	require.Contains(t, ctl(t, "config", "show", "-o", "json"), `"dc"`)
}
