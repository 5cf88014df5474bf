//go:build e2e

package ctl

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv/rangetask"

	"github.com/shoal-kv/shoal/services/backup"
)

func revertArgs(flags ...string) []string { return append([]string{"kv", "revert", "--yes"}, flags...) }

func TestThePastIsReadAndReverted(t *testing.T) {
	client, dir := openBank(t, newCluster(t)).client, filepath.Join(t.TempDir(), "backup")
	require.Contains(t, ctl(t, "gc", "keep"), "for 10m; the past reaches back to the cluster's first write")
	for _, key := range []string{"o/1", "o/2", "other"} {
		ctl(t, "kv", "put", key, "good", "--txn")
	}
	good := fmt.Sprint(now(t, client))
	ctl(t, "kv", "put", "o/1", "bad")
	ctl(t, "kv", "del", "o/2", "other")
	ctl(t, "kv", "put", "o/3", "bad")
	ctl(t, "kv", "put", "o/4", "bad")
	bad := scanned(t)

	require.Contains(t, ctl(t, "gc", "keep", "2d"), "gc keeps old versions for 2d")
	require.Contains(t, ctl(t, "gc", "keep", "-o", "json"), `"life_time_seconds": 172800`)
	require.Equal(t, "good\n", ctl(t, "kv", "get", "o/2", "--at", good))
	require.Equal(t, "bad\n", ctl(t, "kv", "get", "o/1", "--at", "0s"))
	require.Equal(t, "2\n", ctl(t, "kv", "count", "--prefix", "o/", "--at", good))
	require.Equal(t, map[string]string{"o/1": "good", "o/2": "good", "other": "good"}, scanned(t, "--at", good))
	require.Contains(t, ctl(t, "kv", "export", "-", "--format", "csv", "--at", good), "other,good")

	for want, args := range map[string][]string{ // order-free: none changes a key
		"from a minute to 365 days":     {"gc", "keep", "1s"},
		"a duration above 0":            {"gc", "keep", "0s"},
		"--at is for transactions":      {"kv", "get", "o/1", "--at", good, "--txn=false"},
		"there is no terminal":          {"kv", "revert", "--prefix", "o/", "--to", good},
		"--to is missing":               revertArgs("--prefix", "o/"),
		"is in the future":              revertArgs("--prefix", "o/", "--to", "2100-01-01 00:00:00"),
		"too small for a timestamp":     revertArgs("--prefix", "o/", "--to", "5"),
		"--prefix is empty":             revertArgs("--prefix", "", "--to", good),
		"--from is empty":               revertArgs("--prefix", "o/", "--to", good, "--from", ""),
		"select the keys with --prefix": revertArgs("--to", good),
		"name it with --keyspace":       revertArgs("--all", "--to", good),
		"no key has the prefix 'typo'":  revertArgs("--prefix", "typo", "--to", good),
		"are Shoal's own":               revertArgs("--prefix", `\xff\xffshoal/`, "--to", good),
		"is no backup":                  revertArgs("--prefix", "o/", "--to", good, "--from", t.TempDir()),
	} {
		fail(t, want, args...)
	}
	require.Contains(t, ctl(t, "kv", "revert", "--prefix", "o/", "--to", good, "--dry-run"), "1 to overwrite, 1 to return, 2 to delete")
	require.Equal(t, bad, scanned(t))

	ctl(t, "gc", "run", "--keep", "0s") // the dry run holds the past
	said := failure{t, nil, ctl(t, revertArgs("--prefix", "o/", "--to", good)...)}
	require.Equal(t, map[string]string{"o/1": "good", "o/2": "good"}, scanned(t))
	require.Contains(t, ctl(t, revertArgs("--prefix", "o/", "--to", good)...), "No key differs")
	undo := said.advice("undoes it: `shoal ctl (.*)`")
	ctl(t, append(strings.Fields(strings.ReplaceAll(strings.Join(undo, " "), "'", "")), "--yes")...)
	require.Equal(t, bad, scanned(t))

	// The deletion of a range takes the old versions with it.
	saved := fmt.Sprint(backUp(t, dir).Timestamp)
	eventually(t, "the cached health has the backup", func() bool { return strings.Contains(ctl(t, "health"), dir) })
	require.NoError(t, rangetask.NewDeleteRangeTask(client.KVStore, []byte("o/3"), []byte("o/4"), 1).Execute(t.Context()))
	require.Contains(t, fail(t, "because of the deletion of a range", revertArgs("--prefix", "o/", "--to", saved)...).text, dir)
	require.Contains(t, fail(t, "the past reaches back to", "kv", "get", "o/1", "--at", "1h").text, dir)
	fail(t, "has no log", revertArgs("--prefix", "o/", "--to", "1h", "--from", dir)...).again("--to", saved)
	require.Equal(t, bad, scanned(t))

	newCluster(t)
	ctl(t, "kv", "put", "o/5", "of another cluster", "--txn")
	foreign := fail(t, "is of another cluster", revertArgs("--prefix", "o/", "--to", saved, "--from", dir)...)
	foreign.again(foreign.advice(`(--from-cluster \d+)`)...)
	require.Equal(t, bad, scanned(t))
}

// A run of gc by hand must not delete what the administrator has asked to keep.
func TestGCRunKeepsTheLifeTime(t *testing.T) {
	newCluster(t)
	ctl(t, "kv", "put", "k", "v", "--txn")
	ctl(t, "gc", "keep", "3h")
	ctl(t, "gc", "run")
	require.Contains(t, ctl(t, "gc", "keep", "default"), "gc keeps old versions for 10m")
	require.Equal(t, "0\n", ctl(t, "kv", "count", "--at", "2h"))
	fail(t, "is too long ago", "kv", "count", "--at", "4h")
}

func TestRevertFromASchedule(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	in := func(keyspace string, args ...string) []string {
		return slices.Concat(args, []string{"--keyspace", keyspace, "--txn"})
	}
	for _, name := range []string{"shop", "bank"} {
		ctl(t, "keyspace", "create", name)
		ctl(t, in(name, "kv", "put", "saved", name, "--ttl", "3h")...)
		ctl(t, in(name, "kv", "put", "deleted", name)...)
	}
	client := openBank(t, pd).client
	said, stop := serve(t, pd, place, backup.Schedule{Every: time.Hour, Log: true, MaxLag: time.Hour})
	said.await(t, "is good", 1)
	ctl(t, in("shop", "kv", "put", "logged", "good")...)
	ctl(t, in("bank", "kv", "put", "logged", "of the bank")...)
	ctl(t, in("shop", "kv", "del", "deleted")...)
	good, want := now(t, client), scanned(t, in("shop")...)
	for _, key := range []string{"saved", "logged", "deleted"} {
		ctl(t, in("shop", "kv", "put", key, "bad")...)
	}
	eventually(t, "the log has the moment", func() bool { return generationsIn(t, place, "good")[0].Until >= good })
	stop()
	args := revertArgs("--all", "--to", fmt.Sprint(good), "--from", place)
	bad := scanned(t, in("shop")...)

	files, err := filepath.Glob(filepath.Join(place, "*", "*.snap"))
	require.NoError(t, err)
	flipAll := func() {
		for _, name := range files {
			content, err := os.ReadFile(name)
			require.NoError(t, err)
			content[len(content)/2] ^= 1
			require.NoError(t, os.WriteFile(name, content, 0o600))
		}
	}
	flipAll()
	fail(t, "the backup cannot be read", in("shop", args...)...)
	flipAll()
	ctl(t, "keyspace", "create", "new")
	fail(t, `the backup has no keyspace "new"`, in("new", args...)...)
	fail(t, "no generation", in("shop", revertArgs("--all", "--to", "1h", "--from", place)...)...)
	require.Equal(t, bad, scanned(t, in("shop")...))

	require.Contains(t, ctl(t, in("shop", append(args, "-o", "json")...)...), `"written": 3`)
	require.Equal(t, want, scanned(t, in("shop")...))
	require.Regexp(t, `^(3h|2h5)`, ctl(t, in("shop", "kv", "ttl", "saved")...))
	require.Len(t, scanned(t, in("bank")...), 3)
}
