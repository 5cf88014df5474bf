//go:build e2e

package ctl

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/txnkv/rangetask"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/shoaltest"
)

// A log that continues later learns of the gaps in between, also after a restart of the store. A backup that
// begins after them has none.
func TestRestoreBeyondAGapFails(t *testing.T) {
	cluster := shoaltest.Start(t, shoaltest.Stores(1), shoaltest.OnDisk())
	t.Setenv(endpointsVariable, cluster.PD())
	client, dir := openBank(t, cluster.PD()).client, t.TempDir()
	beforeLoad, beforeDeletion, afterBoth := filepath.Join(dir, "1"), filepath.Join(dir, "2"), filepath.Join(dir, "3")
	ctl(t, "kv", "put", "--txn", "old", "1")
	first := backUp(t, beforeLoad)
	putEmpty(t, client, "empty")
	require.Empty(t, ctl(t, "kv", "get", "empty", "--raw"))
	whole := follow(t, beforeLoad, now(t, client)).Until

	_, err := runWith("key,value\nloaded,1\n", "kv", "import", "-", "--format", "csv", "--ingest")
	require.NoError(t, err)
	backUp(t, beforeDeletion)
	require.NoError(t, rangetask.NewDeleteRangeTask(client.KVStore, []byte("o"), []byte("p"), 1).Execute(t.Context()))
	backUp(t, afterBoth)
	_, err = runWith("", "backup", filepath.Join(dir, "4"), "--since", beforeDeletion)
	require.ErrorContains(t, err, "the deletion of a range")
	backUp(t, filepath.Join(dir, "5"), "--since", afterBoth)
	cluster.StopStore(0)
	cluster.StartStore(0)
	for _, dir := range []string{beforeLoad, beforeDeletion, afterBoth} {
		follow(t, dir, now(t, client))
	}
	changes := changesOf(t, afterBoth)
	require.Empty(t, changes.Doubted(changes.End), "the store reports gaps")
	require.Contains(t, ctl(t, "gc"), first.ID)
	require.NotContains(t, ctl(t, "gc", "drop-barrier", "watch-backup-"+first.ID), first.ID)
	_, err = runWith("", "gc", "drop-barrier", "watch-backup-"+first.ID)
	require.ErrorContains(t, err, "there is no barrier")

	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	_, err = runWith("", "restore", beforeLoad, "--until", "latest")
	require.ErrorContains(t, err, "they may lack a bulk load")
	require.ErrorContains(t, err, fmt.Sprintf("--until %d", whole))
	_, err = runWith("", "restore", beforeDeletion, "--until", "latest")
	require.ErrorContains(t, err, `they may lack the deletion of a range in the keys from "o" to "p"`)

	_, err = runWith("", "restore", beforeLoad, "--check")
	require.ErrorContains(t, err, "they may lack a bulk load")
	_, err = runWith("", "restore", beforeDeletion, "--check")
	require.ErrorContains(t, err, "they may lack the deletion of a range")
	require.Contains(t, ctl(t, "restore", afterBoth, "--check"), "the backup is whole")

	restored := func(keyspace string, args ...string) map[string]string {
		cmd, said := Command(), new(bytes.Buffer)
		cmd.SetOut(said)
		cmd.SetErr(said)
		cmd.SetArgs(append([]string{"restore", "--keyspace", keyspace}, args...))
		require.NoError(t, cmd.Execute())
		b := openBankIn(t, keyspace, to)
		return b.all(t, now(t, b.client))
	}
	require.Equal(t, map[string]string{"old": "1", "empty": ""}, restored("a", beforeLoad, "--until", fmt.Sprint(whole)))
	require.Equal(t, map[string]string{"old": "1"},
		restored("b", beforeLoad, "--until", form.Time(timestamp.Time(first.Timestamp))))
	require.Contains(t, restored("c", beforeDeletion, "--until", "latest", "--allow-gaps"), "old")
	after := restored("d", afterBoth, "--until", "latest")
	require.Contains(t, after, "loaded")
	require.NotContains(t, after, "old")
	require.Contains(t, after, "empty", "a full backup has empty values")
}

// TestRestoreOfAnyMoment restores the state of a moment between a backup and the end of the changes that were
// kept after it, in two runs. The sum of the accounts is right, and each has its balance at that moment.
func TestRestoreOfAnyMoment(t *testing.T) {
	from := shoaltest.Start(t, shoaltest.Stores(3)).PD()
	t.Setenv(endpointsVariable, from)
	b := openBank(t, from)
	b.open(t)
	dir := filepath.Join(t.TempDir(), "backup")
	first := backUp(t, dir)
	move := func(n int) {
		for i := range n {
			require.NoError(t, b.moveOnce(t.Context(), i))
		}
	}
	move(20)
	require.Equal(t, "OK\n", ctl(t, "kv", "del", "account/0990/notes"))
	require.Equal(t, first.Timestamp, follow(t, dir, now(t, b.client)).From)
	move(20)
	moment := now(t, b.client)
	want := b.all(t, moment)
	move(20)
	require.Positive(t, follow(t, dir, now(t, b.client)).Rows)

	wrong := filepath.Join(t.TempDir(), "wrong")
	_, err := runWith("", "backup", "--log", wrong)
	require.ErrorContains(t, err, "is no backup")
	require.NoDirExists(t, wrong)
	_, err = runWith("", "restore", dir, "--until", "2020-01-01 00:00:00")
	require.ErrorContains(t, err, "is not between them")
	to := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	ctl(t, "restore", dir, "--until", strconv.FormatUint(moment, 10), "--without", "config")
	restored := openBank(t, to)
	require.Equal(t, want, restored.all(t, now(t, restored.client)))
	_, err = runWith("", "backup", "--log", dir)
	require.ErrorContains(t, err, "is of cluster")

	to = shoaltest.Start(t, shoaltest.Stores(1)).PD()
	t.Setenv(endpointsVariable, to)
	ctl(t, "restore", dir, "--until", strconv.FormatUint(moment, 10), "--keyspace", "shop")
	restored = openBankIn(t, "shop", to)
	require.Equal(t, want, restored.all(t, now(t, restored.client)))
}
