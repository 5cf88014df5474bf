//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/shoaltest"
)

// scanned returns the rows that `ctl kv scan` shows: of a keyspace the raw ones, unless a flag is --txn.
func scanned(t *testing.T, flags ...string) map[string]string {
	t.Helper()
	if slices.Contains(flags, "--keyspace") {
		flags = append([]string{"--txn=false"}, flags...)
	}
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
	left, err := time.ParseDuration(strings.TrimSpace(ctl(t, "kv", "ttl", key, "--keyspace", keyspace, "--txn=false")))
	require.NoError(t, err)
	return left
}

// TestKeyspacesOfEarlierReleases restores the sample that the first release with backups of keyspaces has
// written.
func TestKeyspacesOfEarlierReleases(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	require.Contains(t, succeed(t, "restore", "../../test/compat/testdata/backups/keyspaces"), "left out 1 key whose TTL has ended")
	require.Equal(t, map[string]string{"apples": "7"}, scanned(t, "--keyspace", "shop"))
	require.Equal(t, map[string]string{"apples": "8"}, scanned(t, "--keyspace", "shop", "--txn"))
	require.Equal(t, map[string]string{"apples": "9"}, scanned(t, "--keyspace", "DEFAULT"))
	require.Equal(t, map[string]string{"apples": "10", "zebras": "11"}, scanned(t))
	require.Contains(t, ctl(t, "keyspace", "show", "closed"), "DISABLED")
}

// A restore of the whole cluster is interrupted, and then one keyspace is restored and used. The first
// command must not continue and overwrite it.
func TestRestoreOfAKeyspaceEndsAnInterruptedOne(t *testing.T) {
	const dir = "../../test/compat/testdata/backups/keyspaces"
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
	ctl(t, "kv", "put", "apples", "new", "--keyspace", "shop", "--txn=false")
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
			require.NoError(t, c.ByPuts()(ctx, p))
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

	const samples = "../../test/compat/testdata/backups/"
	ctl(t, "restore", samples+"transactional", "--keyspace", "shop")
	require.Equal(t, "90", scanned(t, "--keyspace", "shop", "--txn")["alice"])
	require.Equal(t, want, scanned(t, "--keyspace", "shop"), "raw keys beside transactions")
	_, err = runWith("", "restore", samples+"transactional")
	require.ErrorContains(t, err, "--keyspace NAME loads it into one")
	require.Regexp(t, `^OK: deleted [1-9]`, ctl(t, "kv", "del", "--keyspace", "shop", "--all", "--txn=false"))
	require.Empty(t, scanned(t, "--keyspace", "shop"))
	require.NotEmpty(t, scanned(t, "--keyspace", "shop", "--txn"))
	_, err = runWith("", "kv", "del", "--all")
	require.ErrorContains(t, err, "name it with --keyspace")
}
