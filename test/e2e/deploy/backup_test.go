//go:build e2e

package deploy

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

const backupPage = "operate/backup.md"

// backupReader follows the page about backups, command by command.
type backupReader struct {
	t *testing.T
	m local
	// from has the keys of transactions, and to is empty between two restores.
	from, to *process.Cluster
	client   *txnkv.Client
	// left are the commands that have not run yet.
	left []string
	// These replace the page's object store, its directory of backups and its time.
	endpoint, places, moment string
}

// followBackupPage runs all commands of the page, with the packaged unit, and checks what each restore gives.
func followBackupPage(t *testing.T, bin string, m local) {
	r := &backupReader{
		t: t, m: m, endpoint: s3test.Start(t).Endpoint, places: t.TempDir(),
		from: process.StartCluster(t, bin, 1), to: process.StartCluster(t, bin, 1),
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "") // only the page's file has the credentials
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	var err error
	r.client, err = rawclient.OpenTxn(t.Context(), r.from.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer r.client.Close()
	for _, b := range blocks(t, backupPage) {
		r.left = append(r.left, strings.Split(strings.TrimSpace(strings.ReplaceAll(b.script, "\\\n", "")), "\n")...)
	}
	r.schedule()

	r.next(r.from, "backup /backup/monday")
	r.next(r.to, "restore /backup/monday")
	r.restored(r.keys(r.from)...)

	shops := process.StartCluster(t, bin, 1)
	shops.Run("ctl", "keyspace", "create", "shop")
	shops.Run("ctl", "kv", "put", "apples", "7", "--keyspace", "shop")
	r.next(shops, "--keyspace shop")
	r.next(shops, "--keyspace shop2")
	require.Equal(t, "7\n", shops.Run("ctl", "kv", "get", "apples", "--keyspace", "shop2"))

	r.places = t.TempDir()
	r.next(r.from, "--keep")
	r.from.Run("ctl", "kv", "put", "tuesday", "1")
	r.next(r.from, "--since")
	r.next(r.to, "/backup/monday /backup/tuesday")
	r.restored(r.keys(r.from)...)

	r.singleLog()
	require.Empty(t, r.left)
}

// schedule sets the service up, restores from it, and ends it.
func (r *backupReader) schedule() {
	const place = `"$BACKUP_URL" --crypter.key-file backup.key`
	r.from.Run("ctl", "kv", "put", "--txn", "orders/1", "1")
	r.next(r.from, "--new-key")
	r.next(r.from, "chown")
	page, err := os.ReadFile("../../../docs/" + backupPage)
	require.NoError(r.t, err)
	_, variables, _ := strings.Cut(string(page), "```ini\n")
	variables, _, _ = strings.Cut(variables, "```")
	run(r.t, r.m, "cp /etc/shoal/backup.key .\ncat >/etc/shoal/backup.env <<'END'\n"+r.here(r.from, variables)+"END")
	r.next(r.from, "systemctl")
	becomes(r.t, r.m, r.on(r.from, "shoal ctl backup --list "+place), "good")
	r.mistake("orders/2", "orders/1")
	r.awaitLog(place, r.now())

	require.Contains(r.t, r.next(r.to, "--list"), "good")
	r.next(r.to, "--with")
	r.restored("orders/2")
	r.next(r.from, "--prefix")
	require.Equal(r.t, []string{"old/orders/1", "old/orders/2", "orders/2"}, r.keys(r.from))
	require.Contains(r.t, run(r.t, r.m, r.on(r.to, "shoal ctl restore --check "+place)), "the backup is whole")
	run(r.t, r.m, "systemctl stop shoal-backup")
	becomes(r.t, r.m, r.on(r.from, "shoal ctl health"), "The last backup to s3://backups/shoal")
	run(r.t, r.m, r.on(r.from, `shoal ctl backup "$BACKUP_URL" --forget`))
	becomes(r.t, r.m, r.on(r.from, "shoal ctl health"), "No backup is known")
}

// singleLog follows the section about point-in-time recovery.
func (r *backupReader) singleLog() {
	r.places = r.t.TempDir()
	r.next(r.from, "--keep")
	ctx, interrupt := context.WithCancel(r.t.Context())
	defer interrupt()
	log := r.m.command(ctx, r.on(r.from, "exec "+r.take("--log")))
	log.Cancel = func() error { return log.Process.Signal(os.Interrupt) }
	require.NoError(r.t, log.Start())
	then := r.mistake("wednesday", "tuesday")
	r.awaitLog("/backup/monday", r.now())
	interrupt()
	require.ErrorIs(r.t, log.Wait(), context.Canceled, "which means that its exit code is 0")
	r.next(r.to, "14:59:00")
	r.restored(then...)
	r.next(r.to, "restore /backup/monday")
	r.restored(r.keys(r.from)...)
}

// here returns a text of the page with the test's own addresses.
func (r *backupReader) here(c *process.Cluster, text string) string {
	text = strings.NewReplacer("https://s3.example.com", r.endpoint, "10.0.1.1:2379", c.PD(), "…", s3test.SecretKey,
		" /backup/", " "+r.places+"/", "2026-01-31 14:59:00", r.moment, "chown shoal", "chown $(id -u)").Replace(text)
	require.NotRegexp(r.t, `https:|\b10\.\d+\.`, text, "an address that is not the test's")
	if strings.Contains(text, "s3://") {
		require.Contains(r.t, text, r.endpoint)
	}
	return text
}

// on returns a script that runs a command with the page's variables, for a cluster.
func (r *backupReader) on(c *process.Cluster, command string) string {
	return "set -a; [ ! -e /etc/shoal/backup.env ] || . /etc/shoal/backup.env; SHOAL_PD=" + c.PD() + "\n" + r.here(c, command)
}

// take returns the page's next command, which must contain a word.
func (r *backupReader) take(word string) (command string) {
	require.NotEmpty(r.t, r.left, word)
	command, r.left = r.left[0], r.left[1:]
	require.Contains(r.t, command, word)
	return command
}

// next runs the page's next command. Only a command of shoal gets the variables: the unit must read them
// itself.
func (r *backupReader) next(c *process.Cluster, word string) string {
	command := r.take(word)
	if !strings.HasPrefix(command, "shoal ") {
		return run(r.t, r.m, r.here(c, command))
	}
	return run(r.t, r.m, r.on(c, command))
}

func (r *backupReader) now() uint64 {
	ts, err := r.client.GetTimestamp(r.t.Context())
	require.NoError(r.t, err)
	return ts
}

// mistake adds a key, chooses the moment, and then deletes another key. It returns the keys of the moment.
func (r *backupReader) mistake(added, deleted string) []string {
	r.from.Run("ctl", "kv", "put", added, "1")
	keys, moment := r.keys(r.from), oracle.GetTimeFromTS(r.now()).Truncate(time.Second).Add(time.Second)
	for r.now() <= oracle.GoTimeToTS(moment) {
		<-time.After(50 * time.Millisecond)
	}
	r.moment = moment.Local().Format(time.DateTime)
	r.from.Run("ctl", "kv", "del", deleted)
	return keys
}

// awaitLog returns when a place can restore a timestamp. A log without commits advances only once a minute,
// so it deletes a key that does not exist.
func (r *backupReader) awaitLog(place string, ts uint64) {
	type interval struct{ Until uint64 }
	r.from.Run("ctl", "kv", "del", "absent")
	for deadline := time.Now().Add(patience); ; <-time.After(500 * time.Millisecond) {
		out, err := try(r.m, r.on(r.from, "shoal ctl backup "+place+" --list -o json 2>/dev/null"))
		var all []interval
		_ = json.Unmarshal([]byte(out), &all) // else the next attempt follows
		if slices.ContainsFunc(all, func(i interval) bool { return i.Until >= ts }) {
			return
		}
		require.True(r.t, time.Now().Before(deadline), "%s: %v", out, err)
	}
}

func (r *backupReader) keys(c *process.Cluster) (keys []string) {
	out, err := c.Command("ctl", "kv", "scan", "-o", "json").Output()
	require.NoError(r.t, err)
	var rows []struct{ Key string }
	require.NoError(r.t, json.Unmarshal(out, &rows))
	for _, row := range rows {
		keys = append(keys, row.Key)
	}
	return keys
}

// restored checks the keys that a restore has loaded, and deletes them.
func (r *backupReader) restored(keys ...string) {
	require.NotEmpty(r.t, keys)
	require.Equal(r.t, keys, r.keys(r.to))
	for _, key := range keys {
		r.to.Run("ctl", "kv", "del", key)
	}
}
