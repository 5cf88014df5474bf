//go:build e2e

package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

// serve runs a schedule until stop is called, or the test ends.
func serve(t *testing.T, pd, url string, s backup.Schedule) (said *transcript, stop func()) {
	said = new(transcript)
	destination, err := storage.Destination(url)
	require.NoError(t, err)
	s.Destination, s.Say, s.Warn = destination, said.say, said.say
	ctx, cancel := context.WithCancel(context.Background())
	done, place := make(chan error, 1), placeOf(t, url)
	go func() {
		done <- (&options{pd: pd, timeout: time.Minute}).withCluster(ctx, func(c *backup.Cluster) error {
			return backup.Serve(ctx, c, place, s)
		})
	}()
	stop = sync.OnceFunc(func() {
		if cancel(); t.Failed() {
			t.Log(said)
		}
		require.NoError(t, <-done)
	})
	t.Cleanup(stop)
	return said, stop
}

func generationsIn(t *testing.T, url, state string) (all []shownInterval) {
	require.NoError(t, json.Unmarshal([]byte(ctl(t, "backup", url, "--list", "-o", "json")), &all))
	return slices.DeleteFunc(all, func(s shownInterval) bool { return s.State != state })
}

func backupBarriers(t *testing.T, pd string) []api.Barrier {
	points, err := apiOf(t, pd).SafePoints(t.Context())
	require.NoError(t, err)
	return slices.DeleteFunc(points.Barriers, func(b api.Barrier) bool { return !strings.Contains(b.ServiceID, "backup-") })
}

func (w *transcript) await(t *testing.T, text string, times int) {
	t.Helper()
	eventually(t, text, func() bool { return strings.Count(w.String(), text) >= times })
}

// Generations follow each other without a hole, expire, and are deleted a day later. Nothing else in the
// bucket is touched, and a second service waits.
func TestSchedule(t *testing.T) {
	server, pd := s3test.Start(t), newCluster(t)
	url, b := server.URL("p"), openBank(t, pd)
	require.Contains(t, ctl(t, "health"), "No backup is known.")
	b.open(t)
	foreign := []string{"p/1-2000000000000000/expired", "p/2026-10/expired", "p/notes", "p2/backup.json"}
	for _, name := range foreign {
		server.Write(name, []byte("x"))
	}
	s := backup.Schedule{Every: 2 * time.Second, Retain: time.Second, Log: true, MaxLag: time.Hour}
	s.Host = "first"
	said, stop := serve(t, pd, url, s)
	said.await(t, "is good", 1)
	s.Host = "second"
	spare, stopSpare := serve(t, pd, url, s)
	spare.await(t, "on first does the same work: this one is a spare", 1)
	stopSpare()
	said.await(t, "has expired", 1)
	stop()
	require.NotContains(t, spare.String(), "writing generation")
	require.Regexp(t, `The last backup to s3://backups/p\?endpoint=\S+ is .* old, and its log is .* behind\.`, ctl(t, "health"))
	expired := generationsIn(t, url, "expired")[1].Generation
	require.NotEmpty(t, server.Names("p/"+expired))
	_, err := runWith("", "backup", t.TempDir(), "--since", server.URL("p/"+generationsIn(t, url, "good")[0].Generation))
	require.ErrorContains(t, err, "cannot be the base of --since")

	require.NoError(t, b.moveOnce(t.Context(), 0))
	moment := now(t, b.client)
	require.NoError(t, b.moveOnce(t.Context(), 0))
	server.Advance(25 * time.Hour)
	s.Every = time.Hour
	var reopened atomic.Bool
	server.Inject(func(r *http.Request) s3test.Fault {
		if strings.Contains(r.URL.Query().Get("prefix"), expired+"/changes/") {
			reopened.Store(true)
		}
		return s3test.None
	})
	said, stop = serve(t, pd, url, s)
	said.await(t, expired+" is deleted", 1)
	require.False(t, reopened.Load(), "the log of an expired generation does not start again")
	require.Empty(t, server.Names("p/"+expired))
	require.Subset(t, server.Names(""), foreign)
	eventually(t, "the log has the moment, and only the newest one holds back gc", func() bool {
		good := generationsIn(t, url, "good")
		return good[len(good)-1].Until >= moment && len(backupBarriers(t, pd)) == 1
	})
	stop()
	good := generationsIn(t, url, "good")
	require.GreaterOrEqual(t, good[len(good)-2].Until, good[len(good)-1].From)
	ctl(t, "backup", url, "--forget")
	require.Empty(t, backupBarriers(t, pd))

	restored := openBank(t, newCluster(t))
	ctl(t, "restore", url, "--check")
	_, err = runWith("", "restore", url, "--until", "2020-01-01 00:00:00")
	require.ErrorContains(t, err, "no generation in s3://backups/p has that moment")
	ctl(t, "restore", url, "--until", fmt.Sprint(moment))
	require.Equal(t, b.all(t, moment), restored.all(t, now(t, restored.client)))
}

// While the bucket refuses all requests, the log gives up its barrier and health names the error. Afterwards
// a new generation follows, although none would be due.
func TestBucketIsAwayForLongerThanMaxLag(t *testing.T) {
	server, pd := s3test.Start(t), newCluster(t)
	openBank(t, pd).open(t)
	said, _ := serve(t, pd, server.URL("p"), backup.Schedule{Every: time.Hour, Log: true, MaxLag: 3 * time.Second})
	eventually(t, "the log has begun", func() bool { return strings.Contains(ctl(t, "gc"), "watch-backup-") })
	server.Inject(func(*http.Request) s3test.Fault { return s3test.Denied })
	said.await(t, "is given up, and gc continues", 1)
	eventually(t, "gc continues, and health names the error", func() bool {
		return !strings.Contains(ctl(t, "gc"), "backup-") && strings.Contains(ctl(t, "health"), "403 AccessDenied")
	})
	good := strings.Count(said.String(), "is good")
	server.Inject(nil)
	said.await(t, "is good", good+1)
}

// A prefix comes back beside the present keys after a wrong deletion. The running log has the new rows.
func TestRestoreOfAPrefix(t *testing.T) {
	pd, dir := newCluster(t), filepath.Join(t.TempDir(), "backup")
	b := openBank(t, pd)
	for _, key := range []string{"orders/1", "orders/2", "ordinary", "taken/1"} {
		ctl(t, "kv", "put", "--txn", key, "old")
	}
	ctl(t, "region", "split", "2", "orders/2", "p", "--txn")
	backUp(t, dir, "--keep", "1h")
	ctl(t, "kv", "put", "orders/3", "new")
	ctl(t, "kv", "del", "orders/1")
	until := fmt.Sprint(now(t, b.client))
	ctl(t, "kv", "del", "orders/2")
	ctl(t, "kv", "del", "orders/3")
	follow(t, dir, now(t, b.client))
	before := scanned(t)
	for to, want := range map[string]string{"orders/old/": "shares keys", "or": "shares keys", "taken/": `it has the key "taken/1"`} {
		_, err := runWith("", "restore", dir, "--until", until, "--prefix", "orders/", "--to-prefix", to)
		require.ErrorContains(t, err, want)
	}
	require.Equal(t, before, scanned(t))

	ctx, interrupt := context.WithCancel(t.Context())
	err := (&options{pd: pd, timeout: time.Minute}).withCluster(ctx, func(c *backup.Cluster) error {
		_, err := backup.RestorePrefix(ctx, c, chainOf(t, dir), backup.Move{Prefix: []byte("orders/"), ToPrefix: []byte("old/")},
			backup.RestoreOptions{Step: func(string) {}, Progress: func(uint64, uint64) { interrupt() }})
		return err
	})
	require.ErrorContains(t, err, "run the command again")
	require.Equal(t, "old", scanned(t)["old/1"])
	require.Contains(t, ctl(t, "restore", dir, "--until", until, "--prefix", "orders/", "--to-prefix", "old/"), "and 2 later changes")
	before["old/2"], before["old/3"] = "old", "new"
	require.Equal(t, before, scanned(t))
	require.NotContains(t, ctl(t, "gc"), "shoal-restore")
	follow(t, dir, now(t, b.client))

	fail(t, `none with the prefix "odrers/"`, "restore", dir, "--prefix", "odrers/", "--to-prefix", "none/")
	fail(t, "give an earlier --until", "restore", dir, "--prefix", "orders/", "--to-prefix", "none/")

	newCluster(t)
	ctl(t, "restore", dir, "--until", "latest", "--prefix", "old/", "--to-prefix", "", "--to-keyspace", "shop")
	require.Equal(t, map[string]string{"2": "old", "3": "new"}, scanned(t, "--keyspace", "shop", "--txn"))
}
