package ctl

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/rangetask"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/shoaltest"
)

// putEmpty commits an empty value, which client-go refuses to buffer.
func putEmpty(t *testing.T, client *txnkv.Client, key string) {
	txn, err := client.Begin()
	require.NoError(t, err)
	txn.SetRPCInterceptor(interceptor.NewRPCInterceptor("", func(next interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
		return func(target string, req *tikvrpc.Request) (*tikvrpc.Response, error) {
			if prewrite, ok := req.Req.(*kvrpcpb.PrewriteRequest); ok {
				prewrite.Mutations[0].Value = nil
			}
			return next(target, req)
		}
	}))
	require.NoError(t, txn.Set([]byte(key), []byte("x")))
	require.NoError(t, txn.Commit(t.Context()))
}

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
		restored("b", beforeLoad, "--until", clock(oracle.GetTimeFromTS(first.Timestamp))))
	require.Contains(t, restored("c", beforeDeletion, "--until", "latest", "--allow-gaps"), "old")
	after := restored("d", afterBoth, "--until", "latest")
	require.Contains(t, after, "loaded")
	require.NotContains(t, after, "old")
	require.Contains(t, after, "empty", "a full backup has empty values")
}

func TestWatchRefusesFlagsOfTransactionsForRawKeys(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	ctl(t, "kv", "put", "a", "1")
	for _, flag := range []string{"--old", "--sorted"} {
		_, err := runWith("", "watch", flag)
		require.ErrorContains(t, err, "--old and --sorted are for transactions")
	}
}

// Off a terminal, `backup --log` prints a line each minute, and warns if the log does not advance.
func TestBackupLogReportsItsState(t *testing.T) {
	cmd, said := new(cobra.Command), new(bytes.Buffer)
	cmd.SetErr(said)
	l := logProgress{backups: &backups{options: new(options)}, cmd: cmd, kept: newProgress(said, "kept", 0, true)}
	began := time.Now()
	show := func(after time.Duration, end uint64) string {
		said.Reset()
		l.show(backup.LogState{End: end}, began.Add(after))
		return said.String()
	}
	require.Regexp(t, "^the backup has all changes up to .*\n$", show(0, 1))
	require.Empty(t, show(time.Second, 2))
	require.Regexp(t, "^the backup has all changes up to .*\n$", show(logEvery, 2))
	require.Regexp(t, "^warning: the changes still end at .*\n$", show(time.Second+stuckAfter, 2))
}

func TestDays(t *testing.T) {
	for word, want := range map[string]time.Duration{"7d": 7 * oneDay, "1d12h": 36 * time.Hour, "90s": 90 * time.Second} {
		var d days
		require.NoError(t, d.Set(word))
		require.EqualValues(t, want, d)
	}
	for _, word := range []string{"", "7", "d", "-1d", "1d-1h", "1.5d", "99999d"} {
		require.Error(t, new(days).Set(word), word)
	}
}
