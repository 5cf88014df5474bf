//go:build e2e

package ctl

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

func deleteAll(t *testing.T) {
	for key := range scanned(t) {
		ctl(t, "kv", "del", key, "--read-as", "escaped")
	}
}

// interruptReplay restores a backup, and ends after the first round of its changes.
func interruptReplay(t *testing.T, pd, dir string, until uint64) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	changes, replaying := changesOf(t, dir), false
	require.NoError(t, changes.Verify(ctx, until))
	err := (&options{pd: pd, timeout: time.Minute}).withCluster(ctx, func(c *backup.Cluster) error {
		puts := c.ByPuts()
		_, err := backup.Restore(ctx, c, chainOf(t, dir), backup.RestoreOptions{
			Changes: changes, Until: until, Load: puts, Puts: puts,
			Settings: backup.SettingsOptions{Note: func(string) {}},
			Step:     func(what string) { replaying = strings.HasPrefix(what, "loading the changes") },
			Progress: func(uint64, uint64) {
				if replaying {
					interrupt()
				}
			},
		})
		return err
	})
	require.ErrorContains(t, err, "run the command again")
}

// The run after an interrupted replay loads nothing twice, and notices what clients have done in between.
func TestInterruptedReplayIsComparedAgain(t *testing.T) {
	pd, dir := newCluster(t), filepath.Join(t.TempDir(), "backup")
	client := openBank(t, pd).client
	for _, key := range []string{"changed", "deleted", "saved"} {
		ctl(t, "kv", "put", "--txn", key, "1")
	}
	putEmpty(t, client, "filled")
	backUp(t, dir, "--keep", "1h")
	putEmpty(t, client, "") // only TiKV's clients write the empty key
	ctl(t, "kv", "put", "filled", "2")
	ctl(t, "kv", "put", "changed", "2")
	ctl(t, "kv", "put", "logged", "2")
	ctl(t, "kv", "del", "deleted")
	until, want := now(t, client), scanned(t)
	follow(t, dir, until)
	again := func(meanwhile func()) error {
		deleteAll(t)
		interruptReplay(t, pd, dir, until)
		meanwhile()
		_, err := runWith("", "restore", dir, "--until", fmt.Sprint(until))
		require.NotContains(t, ctl(t, "gc"), "shoal-restore")
		return err
	}
	for _, deletion := range []func(){func() { ctl(t, "kv", "del", "saved") }, func() { deleteAll(t) }} {
		require.NoError(t, again(deletion))
		require.Equal(t, want, scanned(t))
	}
	require.ErrorContains(t, again(func() { ctl(t, "kv", "put", "foreign", "3") }), "has a client written meanwhile?")

	deleteAll(t)
	interruptReplay(t, pd, dir, until)
	file := filepath.Join(dir, chainOf(t, dir)[0].Files[0].Name)
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, make([]byte, info.Size()), 0o600)) // a run that reads it fails
	ctl(t, "restore", dir, "--until", fmt.Sprint(until))
	require.Equal(t, want, scanned(t))
}

// The schedule makes another generation between two runs of a restore. The second run continues with the
// first one's generation, but does not present its end as the latest moment.
func TestRestoreContinuesAfterANewerGeneration(t *testing.T) {
	pd, url := newCluster(t), t.TempDir()
	client := openBank(t, pd).client
	ctl(t, "kv", "put", "--txn", "saved", "1")
	older := addGeneration(t, url)
	ctl(t, "kv", "put", "logged", "2")
	newer := addGeneration(t, url)
	until, want := now(t, client), scanned(t)
	end := follow(t, older, until).Until
	ctl(t, "kv", "put", "later", "3")
	follow(t, newer, now(t, client))

	deleteAll(t)
	interruptReplay(t, pd, older, until)
	_, err := runWith("", "restore", url)
	require.ErrorContains(t, err, "has loaded a part of generation "+filepath.Base(older))
	require.ErrorContains(t, err, fmt.Sprint("continue it with --until ", end))
	_, err = runWith("", "restore", newer)
	require.ErrorContains(t, err, "the restore of another backup was interrupted: the cluster is not empty")
	require.Contains(t, ctl(t, "restore", url, "--until", fmt.Sprint(until), "-o", "json"), filepath.Base(older))
	require.Equal(t, want, scanned(t))
}

// A keyspace is deleted, and another one gets its name. No backup that has begun before is finished, and no
// restore mixes the rows of both.
func TestKeyspaceIsDeletedAndCreatedAgain(t *testing.T) {
	server, pd := s3test.Start(t), newCluster(t)
	all, one := filepath.Join(t.TempDir(), "all"), filepath.Join(t.TempDir(), "one")
	ctl(t, "keyspace", "create", "shop")
	ctl(t, "kv", "put", "old", "raw", "--keyspace", "shop", "--txn=false")
	ctl(t, "kv", "put", "old", "1", "--keyspace", "shop", "--txn")
	client := openBank(t, pd).client
	backUp(t, all, "--keep", "1h")
	backUp(t, one, "--keep", "1h", "--keyspace", "shop")
	server.Inject(func(r *http.Request) s3test.Fault {
		if strings.HasSuffix(r.URL.Path, ".snap") {
			return s3test.Denied
		}
		return s3test.None
	})
	_, err := runWith("", "backup", server.URL("p"))
	require.ErrorContains(t, err, "run the command again to continue")
	server.Inject(nil)
	ctl(t, "kv", "put", "logged", "2", "--keyspace", "shop", "--txn")
	before := now(t, client)
	follow(t, all, before)

	ctl(t, "keyspace", "disable", "shop")
	ctl(t, "keyspace", "delete", "shop", "--confirm", "shop", "--no-wait")
	eventually(t, "the name is free", func() bool {
		_, err := runWith("", "keyspace", "create", "shop")
		return err == nil
	})
	ctl(t, "kv", "put", "new", "3", "--keyspace", "shop", "--txn")
	created, err := apiOf(t, pd).Keyspace(t.Context(), "shop")
	require.NoError(t, err)
	follow(t, all, max(now(t, client), uint64(created.CreatedAt*1000)<<timestamp.LogicalBits))
	follow(t, all, now(t, client)) // beyond the moment at which the log has noticed the deletion
	_, err = runWith("", "backup", server.URL("p"))
	require.ErrorContains(t, err, `keyspace "shop" was deleted during the backup`)
	_, err = runWith("", "backup", "--log", one)
	require.ErrorContains(t, err, `keyspace "shop" was deleted after the backup`)
	again := t.TempDir() // both errors advise a new backup
	backUp(t, again, "--keyspace", "shop")
	runUntil(t, "has all changes", "backup", "--log", again)

	newCluster(t)
	ctl(t, "restore", all)
	require.Equal(t, map[string]string{"new": "3"}, scanned(t, "--keyspace", "shop", "--txn"))
	require.Empty(t, scanned(t, "--keyspace", "shop", "--txn=false"))
	ctl(t, "restore", all, "--until", fmt.Sprint(before), "--keyspace", "shop", "--prefix", "", "--to-keyspace", "old")
	require.Equal(t, map[string]string{"old": "1", "logged": "2"}, scanned(t, "--keyspace", "old", "--txn"))
}

// The stores go on with the next files while the first ones wait for a distant object store.
func TestUploadsOverlap(t *testing.T) {
	const files = 6
	server := s3test.Start(t)
	openBank(t, newCluster(t)).open(t)
	ctl(t, "region", "split", "2", "account/01", "account/02", "account/03", "account/04", "account/05", "--txn")
	eventually(t, "the scheduler knows the regions", func() bool {
		regions, err := apiOf(t, os.Getenv(endpointsVariable)).Regions(t.Context())
		return err == nil && len(regions) == files
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var arrived atomic.Int64
	together := make(chan struct{})
	server.Inject(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".snap") {
			if arrived.Add(1) == files {
				close(together)
			}
			select {
			case <-together:
			case <-ctx.Done():
			}
		}
		return s3test.None
	})
	_, err := new(transcript).run(ctx, "backup", server.URL("p"))
	require.NoError(t, err)
}
