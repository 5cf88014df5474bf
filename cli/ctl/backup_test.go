//go:build e2e

package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
	"github.com/shoal-kv/shoal/shoaltest"
)

const (
	accounts = 1000
	deposit  = 100
)

func accountKey(i int) []byte { return fmt.Appendf(nil, "account/%04d", i) }

// bank transfers money between accounts, with every kind of commit: in one phase, asynchronous, and in two
// phases.
type bank struct {
	client *txnkv.Client
	moved  atomic.Int64
}

func openBank(t *testing.T, pd string) *bank { return openBankIn(t, "", pd) }

func openBankIn(t *testing.T, keyspace, pd string) *bank {
	client, err := rawclient.OpenTxnIn(t.Context(), keyspace, pd, rpc.Files{}, false)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return &bank{client: client}
}

func (b *bank) open(t *testing.T) {
	txn, err := b.client.Begin()
	require.NoError(t, err)
	for i := range accounts {
		require.NoError(t, txn.Set(accountKey(i), []byte(strconv.Itoa(deposit))))
		if i%10 == 0 { // a value that does not fit into its commit record
			require.NoError(t, txn.Set(append(accountKey(i), "/notes"...), make([]byte, 300+i)))
		}
	}
	require.NoError(t, txn.Commit(t.Context()))
}

// move moves money until the context ends.
func (b *bank) move(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		if b.moveOnce(ctx, n) == nil {
			b.moved.Add(1)
		}
	}
}

// moveUntilTheEnd moves money in the background, until the test ends.
func (b *bank) moveUntilTheEnd(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	for range 4 {
		go func() { b.move(ctx); done <- struct{}{} }()
	}
	t.Cleanup(func() {
		stop()
		for range 4 {
			<-done
		}
	})
}

func (b *bank) moveOnce(ctx context.Context, n int) error {
	txn, err := b.client.Begin()
	if err != nil {
		return err
	}
	txn.SetEnableAsyncCommit(n%3 == 0)
	txn.SetEnable1PC(n%3 == 1)
	from, to := accountKey(rand.IntN(accounts)), accountKey(rand.IntN(accounts))
	if string(from) == string(to) {
		return nil
	}
	for key, change := range map[string]int{string(from): -1, string(to): 1} {
		entry, err := txn.Get(ctx, []byte(key))
		if err != nil {
			return err
		}
		held, err := strconv.Atoi(string(entry.Value))
		if err != nil {
			return err
		}
		if err := txn.Set([]byte(key), []byte(strconv.Itoa(held+change))); err != nil {
			return err
		}
	}
	return txn.Commit(ctx)
}

// all returns what a snapshot has.
func (b *bank) all(t *testing.T, at uint64) map[string]string {
	it, err := b.client.GetSnapshot(at).Iter(nil, nil)
	require.NoError(t, err)
	rows := make(map[string]string)
	for ; it.Valid(); require.NoError(t, it.Next()) {
		rows[string(it.Key())] = string(it.Value())
	}
	return rows
}

func now(t *testing.T, c *txnkv.Client) uint64 {
	at, err := c.GetTimestamp(t.Context())
	require.NoError(t, err)
	return at
}

func backUp(t *testing.T, args ...string) (s shownBackup) {
	require.NoError(t, json.Unmarshal([]byte(ctl(t, append([]string{"backup", "-o", "json"}, args...)...)), &s))
	return s
}

func placeOf(t *testing.T, name string) *storage.Place {
	place, err := storage.Open(name, storage.Options{})
	require.NoError(t, err)
	return place
}

func chainOf(t *testing.T, name string) []*backup.Manifest {
	chain, err := backup.OpenChain(t.Context(), placeOf(t, name))
	require.NoError(t, err)
	return chain
}

func changesOf(t *testing.T, name string) *backup.Changes {
	changes, err := backup.OpenChanges(t.Context(), chainOf(t, name)[0])
	require.NoError(t, err)
	return changes
}

// TestBackupOfTransactions backs up accounts while clients transfer money between them, and restores them
// into another number of stores. The sum is right, and each account has its balance at the backup's
// timestamp.
func TestBackupOfTransactions(t *testing.T) {
	from := shoaltest.Start(t, shoaltest.Stores(3)).PD()
	t.Setenv(endpointsVariable, from)
	b := openBank(t, from)
	b.open(t)
	ctl(t, "region", "split", "2", "account/0200", "account/0600")
	b.moveUntilTheEnd(t)
	dir := t.TempDir()
	full, later := filepath.Join(dir, "full"), filepath.Join(dir, "later")
	first := backUp(t, full, "--keep", "1h")
	before := b.all(t, first.Timestamp)
	require.EqualValues(t, len(before), first.Total.Rows)

	require.Equal(t, "OK\n", ctl(t, "kv", "del", "account/0990/notes"))
	require.Equal(t, "OK\n", ctl(t, "kv", "put", "account/0991/notes", "new"))
	second := backUp(t, later, "--since", full)
	require.Less(t, second.Rows, first.Rows)
	after := b.all(t, second.Timestamp)
	require.NotEqual(t, before, after)

	for _, tc := range []struct {
		dirs []string
		want map[string]string
	}{{[]string{full}, before}, {[]string{full, later}, after}} {
		to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
		t.Setenv(endpointsVariable, to)
		ctl(t, append([]string{"restore", "--without", "config"}, tc.dirs...)...)
		restored := openBank(t, to)
		got := restored.all(t, now(t, restored.client))
		require.Equal(t, tc.want, got)
		sum := 0
		for i := range accounts {
			held, err := strconv.Atoi(got[string(accountKey(i))])
			require.NoError(t, err)
			sum += held
		}
		require.Equal(t, accounts*deposit, sum)
		_, err := runWith("", "restore", full)
		require.ErrorContains(t, err, "the cluster is not empty")
	}
}

// TestBackupOfRawKeys interrupts a backup and a restore. Both continue, and keys that expire keep their
// remaining TTL.
func TestBackupOfRawKeys(t *testing.T) {
	withTTL := func(o *local.Options) {
		o.Config = config.NewTestConfig()
		o.Config.Storage.EnableTTL = true
	}
	from := shoaltest.Start(t, shoaltest.Stores(3), withTTL).PD()
	t.Setenv(endpointsVariable, from)
	for i := range 30 {
		ctl(t, "kv", "put", fmt.Sprintf("key/%02d", i), fmt.Sprint("value ", i))
	}
	ctl(t, "kv", "put", "session", "open", "--ttl", "1h")
	ctl(t, "kv", "put", "gone", "soon", "--ttl", "1s")
	ctl(t, "kv", "put", "other", "family", "--cf", "write")
	ctl(t, "region", "split", "2", "key/05", "key/10", "key/15", "key/20", "key/25") // more than are read at once
	require.Eventually(t, func() bool {
		_, err := runWith("", "kv", "get", "gone")
		return err != nil
	}, time.Minute, 50*time.Millisecond)

	want := ctl(t, "kv", "scan")
	dir := filepath.Join(t.TempDir(), "new", "backup")
	o := &options{pd: from, timeout: time.Minute}
	ctx, interrupt := context.WithCancel(t.Context())
	err := o.withCluster(ctx, func(c *backup.Cluster) error {
		_, err := backup.Write(ctx, c, placeOf(t, dir), backup.Options{
			Begin: func(uint64) {}, Progress: func(uint64, uint64) { interrupt() },
		})
		return err
	})
	require.ErrorIs(t, err, context.Canceled)
	_, err = runWith("", "restore", dir)
	require.ErrorContains(t, err, "is not finished")
	done, err := filepath.Glob(filepath.Join(dir, "*.snap"))
	require.NoError(t, err)
	require.NotEmpty(t, done)
	made, err := os.Stat(done[0])
	require.NoError(t, err)
	s := backUp(t, dir)
	require.EqualValues(t, 31, s.Total.Rows)
	require.EqualValues(t, 1, s.Total.Expiring.Rows)
	still, err := os.Stat(done[0])
	require.NoError(t, err)
	require.Equal(t, made.ModTime(), still.ModTime(), "a finished part stays")
	_, err = runWith("", "backup", dir)
	require.ErrorContains(t, err, "complete backup already")

	require.Equal(t, "the backup is whole: a restore loads 31 rows (", ctl(t, "restore", dir, "--check")[:46])

	newCluster(t)
	fail(t, "must be made with storage.enable-ttl = true", "restore", dir)
	to := shoaltest.Start(t, shoaltest.Stores(1), withTTL).PD()
	t.Setenv(endpointsVariable, to)
	o = &options{pd: to, timeout: time.Minute}
	broken := errors.New("broken")
	err = o.withCluster(t.Context(), func(c *backup.Cluster) error {
		_, err := backup.Restore(t.Context(), c, chainOf(t, dir), backup.RestoreOptions{
			Step: func(string) {}, Progress: func(uint64, uint64) {},
			Load: func(context.Context, backup.Part) error { return errors.New("no tables, please") },
			Puts: func(ctx context.Context, p backup.Part) error {
				source := p.Source
				n := 0
				p.Source = func() (backup.Row, error) {
					if n++; n > 15 {
						return backup.Row{}, io.EOF
					}
					return source()
				}
				require.NoError(t, c.ByPuts()(ctx, p))
				return broken
			},
		})
		return err
	})
	require.ErrorIs(t, err, broken)
	ctl(t, "restore", dir, "--without", "config")
	require.Equal(t, want, ctl(t, "kv", "scan"))
	require.Equal(t, "family\n", ctl(t, "kv", "get", "other", "--cf", "write"))
	left, err := time.ParseDuration(strings.TrimSpace(ctl(t, "kv", "ttl", "session")))
	require.NoError(t, err)
	require.Greater(t, left, 50*time.Minute)
}

// TestRestoreLeavesClientsAlone lets a client write before a restore has ended. The error reports what the
// client has written, and a second run does not change it.
func TestRestoreLeavesClientsAlone(t *testing.T) {
	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	dir := "../../test/compat/testdata/backups/raw"
	other, repair := damagedCopy(t, dir)
	_, err := runWith("", "restore", other)
	require.ErrorContains(t, err, "run the command again when the file is replaced by a good copy")
	o := &options{pd: to, timeout: time.Minute}
	err = o.withCluster(t.Context(), func(c *backup.Cluster) (err error) {
		puts := c.ByPuts()
		_, err = backup.Restore(t.Context(), c, chainOf(t, dir), backup.RestoreOptions{
			Load: puts, Puts: puts, Progress: func(uint64, uint64) {},
			Step: func(what string) {
				if strings.HasPrefix(what, "comparing") {
					ctl(t, "kv", "put", "user3", "changed")
				}
			},
		})
		return err
	})
	require.ErrorContains(t, err, "has a client written meanwhile?")
	repair()
	for _, again := range []string{dir, other} {
		_, err = runWith("", "restore", again)
		require.ErrorContains(t, err, "the cluster is not empty")
	}
	require.Equal(t, "changed\n", ctl(t, "kv", "get", "user3"))
}

// damagedCopy copies a backup, as if it were another one, and damages its first file until repair is called.
func damagedCopy(t *testing.T, from string) (dir string, repair func()) {
	dir = filepath.Join(t.TempDir(), "damaged")
	require.NoError(t, os.CopyFS(dir, os.DirFS(from)))
	manifest, err := os.ReadFile(filepath.Join(dir, backup.ManifestName))
	require.NoError(t, err)
	renamed := regexp.MustCompile(`"id": "\w+"`).ReplaceAll(manifest, []byte(`"id": "another"`))
	require.NoError(t, os.WriteFile(filepath.Join(dir, backup.ManifestName), renamed, 0o600))
	file := filepath.Join(dir, "000001.snap")
	content, err := os.ReadFile(file)
	require.NoError(t, err)
	flip := func() {
		content[60] ^= 1
		require.NoError(t, os.WriteFile(file, content, 0o600))
	}
	flip()
	return dir, flip
}

// TestBackupsOfEarlierReleases restores the samples that the first release with backups has written.
func TestBackupsOfEarlierReleases(t *testing.T) {
	samples := "../../test/compat/testdata/backups/"
	for _, tc := range []struct {
		backups []string
		want    map[string]string
	}{
		{[]string{"raw"}, map[string]string{"empty": "", "user2": "value of 2", "user3": "value of 3"}},
		{[]string{"transactional", "transactional-later"}, map[string]string{
			"alice": "90", "long": strings.Repeat("long ", 80), "user3": "changed", "user9": "new",
		}},
	} {
		t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
		damaged, _ := damagedCopy(t, samples+tc.backups[0])
		_, err := runWith("", "restore", damaged)
		require.ErrorContains(t, err, "cannot be read from "+filepath.Join(damaged, "000001.snap"))
		require.Contains(t, ctl(t, "data"), "the cluster holds "+tc.backups[0]+" data", "before the first row")
		args := []string{"restore"}
		for _, name := range tc.backups {
			args = append(args, samples+name)
		}
		ctl(t, args...)
		var rows []pair
		require.NoError(t, json.Unmarshal([]byte(ctl(t, "kv", "scan", "-o", "json")), &rows))
		found := make(map[string]string)
		for _, r := range rows {
			found[r.Key] = *r.Value
		}
		for i := range 8 { // most are as they were written
			key, value := fmt.Sprint("user", i+1), fmt.Sprint("value of ", i+1)
			if _, other := tc.want[key]; !other && (key != "user2" || len(tc.backups) == 1) {
				tc.want[key] = value
			}
		}
		require.Equal(t, tc.want, found)
	}
}

// follow runs `ctl backup --log` until the changes up to a timestamp are on the disk.
func follow(t *testing.T, dir string, upTo uint64) (s shownChanges) {
	ctx, stop := context.WithCancel(t.Context())
	cmd := Command()
	var out bytes.Buffer
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	cmd.SetArgs([]string{"backup", "--log", dir, "-o", "json"})
	done := make(chan error, 1)
	go func() { done <- cmd.ExecuteContext(ctx) }()
	require.Eventually(t, func() bool { return changesOf(t, dir).End >= upTo }, time.Minute, 20*time.Millisecond)
	stop()
	require.NoError(t, <-done)
	require.NoError(t, json.Unmarshal(out.Bytes(), &s))
	return s
}
