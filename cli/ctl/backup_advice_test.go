//go:build e2e

package ctl

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

// The tests in this file provoke the errors of backup and restore, do what each text advises, and require
// that the command then works. They take commands and timestamps from the text itself.

// failure is a command that has failed.
type failure struct {
	t    *testing.T
	args []string
	text string
}

// fail runs a command whose error must contain a text.
func fail(t *testing.T, want string, args ...string) failure {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // ends a service that does not fail
	defer cancel()
	_, err := new(transcript).run(ctx, args...)
	require.ErrorContains(t, err, want)
	return failure{t, args, err.Error()}
}

// succeed runs a command, and returns its output with its warnings.
func succeed(t *testing.T, args ...string) string {
	t.Helper()
	said := new(transcript)
	_, err := said.run(t.Context(), args...)
	require.NoError(t, err, "%q", args)
	return said.String()
}

// advice returns the words of the error that the group of a pattern matches.
func (f failure) advice(pattern string) []string {
	found := regexp.MustCompile(pattern).FindStringSubmatch(f.text)
	require.NotEmpty(f.t, found, f.text)
	return strings.Fields(found[1])
}

// obey runs the command that the error names.
func (f failure) obey(more ...string) failure {
	succeed(f.t, append(f.advice("`shoal ctl ([^`]+)`"), more...)...)
	return f
}

// again repeats the command with further arguments, and until does so with the moment that the error names.
func (f failure) again(more ...string) string { return succeed(f.t, slices.Concat(f.args, more)...) }
func (f failure) until() string               { return f.again(f.advice(`(--until \d+)`)...) }

// withoutLastFlag repeats the command without its last flag and that flag's value.
func (f failure) withoutLastFlag() { succeed(f.t, f.args[:len(f.args)-2]...) }

// elsewhere repeats the command with an empty directory.
func (f failure) elsewhere() {
	succeed(f.t, append([]string{f.args[0], f.t.TempDir()}, f.args[2:]...)...)
}

// runUntil runs a command that does not end by itself until it has printed a text.
func runUntil(t *testing.T, text string, args ...string) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	said, done := new(transcript), make(chan error, 1)
	go func() {
		_, err := said.run(ctx, args...)
		done <- err
	}()
	said.await(t, text, 1)
	stop()
	require.NoError(t, <-done)
}

func TestAdviceAboutGenerations(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	client := openBank(t, pd).client
	ctl(t, "kv", "put", "--txn", "saved", "1")
	older := addGeneration(t, place)
	ctl(t, "kv", "put", "logged", "2")
	end, want := follow(t, older, now(t, client)).Until, scanned(t)
	newer := addGeneration(t, place)
	_, err := runWith("key,value\nmarked,1\n", "kv", "import", "-", "--format", "csv", "--ingest")
	require.NoError(t, err)
	follow(t, newer, now(t, client))
	restored := func(string) {
		t.Helper()
		require.Equal(t, want, scanned(t))
		deleteAll(t)
	}
	deleteAll(t)
	for _, source := range []string{place, newer} {
		gap := fail(t, "a bulk load", "restore", source, "--until", "latest")
		restored(gap.until())
		require.Contains(t, gap.again(gap.advice(`(--allow-gaps)`)...), "warning: the changes have a gap")
		deleteAll(t)
	}
	fail(t, "has that moment", "restore", place, "--until", "2020-01-01 00:00:00").obey(place)

	zeroRows(t, newer)
	restored(fail(t, "into an empty target", "restore", place, "--allow-gaps").until())

	require.NoError(t, os.Remove(filepath.Join(newer, backup.ManifestName)))
	fail(t, "backup.json is missing", "restore", place, "--check")
	fail(t, "cannot be read completely", "backup", place, "--list")
	restored(fail(t, "backup.json is missing", "restore", place).until())
	restored(succeed(t, "restore", older))
	fail(t, "the backups of a schedule", "restore", place, "--until", "backup")
	fail(t, "--until is empty", "restore", older, "--until", "")

	interruptReplay(t, pd, older, end)
	restored(fail(t, "has replayed changes", "restore", older, "--until", "backup").until())
	interruptReplay(t, pd, older, end)
	deleteAll(t)
	fail(t, "delete its rows and run", "restore", older, "--until", "backup").obey().again()
	deleteAll(t)

	require.NoError(t, os.Remove(filepath.Join(newer, "cluster.json")))
	unknown := fail(t, "settings are unknown", "restore", place, "--until", fmt.Sprint(end))
	restored(unknown.again(unknown.advice(`(--without [\w,]+\w)`)...))
	require.NoError(t, os.Rename(newer, filepath.Join(place, fmt.Sprint("1-", end))))
	several := fail(t, "choose one with --from-cluster", "restore", place)
	restored(several.again("--from-cluster", several.advice(`(\d+) gives the state of \d{4}-`)[0]))
}

// zeroRows damages a file of a backup, and keeps its size.
func zeroRows(t *testing.T, dir string) {
	file := chainOf(t, dir)[0].Files[0]
	require.NoError(t, os.WriteFile(filepath.Join(dir, file.Name), make([]byte, file.Size), 0o600))
}

// The older log reaches beyond the newer backup, as the logs of a service do.
func TestAdviceAboutDamagedRows(t *testing.T) {
	pd, place := newCluster(t), t.TempDir()
	client := openBank(t, pd).client
	ctl(t, "kv", "put", "--txn", "saved", "1")
	oldest, older, newer := addGeneration(t, place), addGeneration(t, place), addGeneration(t, place)
	ctl(t, "kv", "put", "in both logs", "2")
	follow(t, older, now(t, client))
	want := scanned(t)
	ctl(t, "config", "set", "leader-schedule-limit", "7")
	follow(t, newer, now(t, client))
	ctl(t, "config", "set", "leader-schedule-limit", "4")
	deleteAll(t)

	zeroRows(t, oldest)
	fail(t, "The latest moment is not affected", "restore", place, "--check")
	zeroRows(t, newer)
	checked := fail(t, newer, "restore", place, "--check")
	require.Contains(t, checked.text, oldest)
	loaded := fail(t, "from generation "+filepath.Base(older), "restore", place, "--with", "config")
	require.Equal(t, loaded.advice(`(--until \d+)`), checked.advice(`(--until \d+)`))
	ctl(t, "config", "set", "leader-schedule-limit", "4")
	require.Contains(t, loaded.until(), "leader-schedule-limit", "the settings are those of the newest generation")
	require.Equal(t, want, scanned(t))
}

// disturbBackup makes a backup in a new directory, and calls disturb before the first row. It returns the
// directory and the backup's error.
func disturbBackup(t *testing.T, pd, keyspace string, disturb func(interrupt func())) (string, error) {
	dir := t.TempDir()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	return dir, (&options{pd: pd, timeout: time.Minute}).withCluster(ctx, func(c *backup.Cluster) error {
		_, err := backup.Write(ctx, c, placeOf(t, dir), backup.Options{
			Keyspace: keyspace, Begin: func(uint64) { disturb(interrupt) }, Progress: func(uint64, uint64) {},
		})
		return err
	})
}

// beginBackup returns a directory with an interrupted backup.
func beginBackup(t *testing.T, pd, keyspace string) string {
	dir, err := disturbBackup(t, pd, keyspace, func(interrupt func()) { interrupt() })
	require.ErrorContains(t, err, "run the command again")
	return dir
}

func TestAdviceAboutAnUnfinishedBackup(t *testing.T) {
	const txn = sampleBackups + "transactional"
	pd := newCluster(t)
	ctl(t, "kv", "put", "--txn", "a", "1")
	late := beginBackup(t, pd, "")
	ctl(t, "gc", "drop-barrier", regexp.MustCompile(`shoal-backup-\w+`).FindString(succeed(t, "gc")))
	ctl(t, "gc", "run", "--keep", "0s")
	collected := fail(t, "Delete it, and start a new backup", "backup", late)
	require.NoError(t, os.RemoveAll(late))
	collected.again()

	foreign := beginBackup(t, pd, "")
	pd = newCluster(t)
	ctl(t, "restore", txn, "--keyspace", "shop")
	fail(t, "another cluster: choose another directory", "backup", foreign).elsewhere()
	fail(t, "another --keyspace: give the same one", "backup", beginBackup(t, pd, "shop")).again("--keyspace", "shop")

	ctl(t, "keyspace", "create", "bank")
	overtaken, err := disturbBackup(t, pd, "bank", func(func()) { interruptLoad(t, pd, txn, "bank") })
	require.ErrorContains(t, err, "delete the backup, and start a new one after the restore")
	require.NoError(t, os.RemoveAll(overtaken))
	ctl(t, "restore", txn, "--keyspace", "bank")
	backUp(t, overtaken, "--keyspace", "bank")
}

func TestAdviceAboutADamagedLogInABucket(t *testing.T) {
	server, pd, dir := s3test.Start(t), newCluster(t), t.TempDir()
	client, url := openBank(t, pd).client, server.URL("p")
	ctl(t, "kv", "put", "--txn", "saved", "1")
	backUp(t, dir, "--keep", "1h")
	for _, key := range []string{"first", "second"} { // a directory gets its chunks sooner than a bucket
		ctl(t, "kv", "put", key, "2")
		follow(t, dir, now(t, client))
	}
	objects, err := placeOf(t, dir).Walk(t.Context())
	require.NoError(t, err)
	for _, o := range objects {
		data, err := os.ReadFile(filepath.Join(dir, o.Name))
		require.NoError(t, err)
		server.Write("p/"+o.Name, data)
	}
	server.Write(server.Names("p/changes/")[0], []byte("damaged"))
	damaged := fail(t, "fetches the others again", "restore", url, "--until", "latest", "--prefix", "f", "--to-prefix", "old/f")
	succeed(t, append([]string{"restore", url, "--prefix", "s", "--to-prefix", "old/s"}, damaged.advice(`(--until \d+)`)...)...)
	eventually(t, "short runs of the log repair it", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		new(transcript).run(ctx, append(damaged.advice("`shoal ctl ([^`]+)`"), url)...)
		_, err := runWith("", "restore", url, "--check")
		return err == nil
	})
	damaged.again()
	require.Equal(t, "2", scanned(t)["old/first"])
}

func TestAdviceAboutTheTarget(t *testing.T) {
	const families, txn = sampleBackups + "raw", sampleBackups + "transactional"
	pd, raw := newCluster(t), t.TempDir()
	fail(t, "leave --with out", "restore", families, "--with", "config").withoutLastFlag()
	fail(t, "delete them, and make another backup", "restore", families, "--keyspace", "shop").
		obey(filepath.Join(t.TempDir(), "rows.csv"))
	for key := range scanned(t, "--cf", "write") {
		ctl(t, "kv", "del", key, "--cf", "write")
	}
	fail(t, "leave --keyspace out", "backup", raw, "--keyspace", "shop").withoutLastFlag()
	fail(t, "without --since", "backup", t.TempDir(), "--since", raw).withoutLastFlag()
	other := fail(t, "once it is empty", "restore", txn)
	deleteAll(t)
	other.obey().again()
	full := fail(t, "into an empty one only", "restore", txn)
	deleteAll(t)
	full.again()
	fail(t, "name that one first", "restore", txn+"-later", "--check")
	succeed(t, "restore", txn, txn+"-later", "--check")

	own := t.TempDir()
	backUp(t, own)
	fail(t, "name other keys with --to-prefix", "restore", own, "--prefix", "user").again("--to-prefix", "1/")
	fail(t, "Choose another --to-prefix", "restore", own, "--prefix", "user", "--to-prefix", "1/").again("--to-prefix", "2/")
	fail(t, `--prefix "" selects all keys`, "restore", txn, "--to-prefix", "3/").again("--prefix", "")

	fail(t, "has no keyspaces", "restore", txn, "--keyspace", "shop").obey().again()
	fail(t, "--keyspace NAME loads it", "restore", raw).again("--keyspace", "shop")
	fail(t, "deletes the raw ones", "restore", raw, "--keyspace", "shop").obey().again()
	fail(t, "with --txn those", "restore", txn, "--keyspace", "shop").obey("--txn").again()
	fail(t, "name one with --keyspace or --to-keyspace", "restore", txn, "--prefix", "").again("--to-keyspace", "DEFAULT")
	fail(t, "does not exist", "backup", t.TempDir(), "--keyspace", "none").obey().again("--keyspace", "shop")
	fail(t, "without --since", "backup", t.TempDir(), "--since", own).withoutLastFlag()
	ctl(t, "keyspace", "create", "bank")
	ctl(t, "keyspace", "disable", "bank")
	enabled := fail(t, "is disabled", "restore", raw, "--keyspace", "bank").obey()
	require.EventuallyWithT(t, func(c *assert.CollectT) { // the stores learn of it with their next heartbeat
		_, err := new(transcript).run(t.Context(), enabled.args...)
		require.NoError(c, err)
	}, time.Minute, 200*time.Millisecond)

	interruptLoad(t, pd, txn, "bank")
	fail(t, "a restore has not ended", "backup", t.TempDir(), "--keyspace", "bank").obey().again()
	interruptLoad(t, pd, txn, "bank")
	fail(t, "has not ended", "restore", txn, "--prefix", "user", "--to-keyspace", "bank").obey().again()
	ctl(t, "kv", "del", "--all", "--keyspace", "bank", "--txn")
	fail(t, "give a --to-prefix", "restore", txn, "--prefix", "alice", "--to-prefix", "", "--to-keyspace", "bank").
		again("--to-prefix", "a")
}

func TestAdviceAboutThePlace(t *testing.T) {
	const withKey = "--" + keyFileFlag
	pd, keys, single, place := newCluster(t), t.TempDir(), t.TempDir(), t.TempDir()
	key, other := filepath.Join(keys, "key"), filepath.Join(keys, "other")
	ctl(t, "kv", "put", "--txn", "a", "1")
	ctl(t, "backup", "--new-key", key)
	fail(t, "choose another name", "backup", "--new-key", key).again("--new-key", other)
	fail(t, "--crypter.key-file is empty", "backup", t.TempDir(), withKey, "").again(withKey, key)
	fail(t, "a directory of its own", "backup", keys).elsewhere()
	fail(t, "or 0 for no limit", "backup", single, "--ratelimit", "1").again("--ratelimit", "0")
	fail(t, "it must be a duration", "backup", t.TempDir(), "--keep", "-1s").withoutLastFlag()
	fail(t, "--since is empty", "backup", t.TempDir(), "--since", "").withoutLastFlag()
	fail(t, "choose another directory", "backup", single).elsewhere()
	fail(t, "--every needs a place for many", "backup", single, "--every", "1h")
	ctl(t, "backup", single, "--forget")

	fail(t, "is no key file", "backup", t.TempDir(), withKey, filepath.Join(single, backup.ManifestName)).again(withKey, key)

	interrupted := beginBackup(t, pd, "")
	fail(t, "another --since: give the same one, or choose another", "backup", interrupted, "--since", single).elsewhere()
	fail(t, "is not finished", "restore", interrupted, "--check").obey(interrupted).again()

	ctl(t, "gc", "run", "--keep", "0s")
	since := fail(t, "make a full backup, and give it --keep", "backup", t.TempDir(), "--since", single)
	fail(t, "make another backup with --keep", "backup", "--log", single)
	kept := t.TempDir()
	backUp(t, kept, "--keep", "1h")
	since.args[len(since.args)-1] = kept
	since.elsewhere()
	runUntil(t, "has all changes", "backup", "--log", kept)

	service := append(fail(t, "add --every", "backup", place, "--retain", "1d").args, "--every", "1s")
	runUntil(t, "is good", append(service, withKey, key)...)
	keyless := fail(t, "name the file with its key by "+withKey, "restore", place, "--check")
	require.NotContains(t, keyless.text, "has data up to", "a missing key is no damage")
	keyless.again(withKey, key)
	fail(t, "name the file with its key by "+withKey, service...)
	wrong := fail(t, "a key file that also has the key", append(service, withKey, other)...)
	reported := func() bool {
		health, _ := runWith("", "health")
		return strings.Contains(health, "a backup service for "+place+" refuses to start")
	}
	eventually(t, "the health names the refusal", reported)
	var both []byte
	for _, file := range []string{other, key} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		both = append(both, text...)
	}
	require.NoError(t, os.WriteFile(other, both, 0o600))
	runUntil(t, "is good", wrong.args...)
	eventually(t, "the refusal has ended", func() bool { return !reported() })
}
