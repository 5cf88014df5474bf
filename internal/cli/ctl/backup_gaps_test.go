package ctl

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/rangetask"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/internal/pdapi"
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
	changes, _, err := backup.OpenChanges(afterBoth)
	require.NoError(t, err)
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
		require.Contains(t, said.String(), "a restore brings no grants")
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
}

func TestWatchRefusesFlagsOfTransactionsForRawKeys(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	ctl(t, "kv", "put", "a", "1")
	for _, flag := range []string{"--old", "--sorted"} {
		_, err := runWith("", "watch", flag)
		require.ErrorContains(t, err, "--old and --sorted are for transactions")
	}
}

// earlierStore ends an empty stream of feeds without the header for gaps.
type earlierStore struct {
	cdcpb.UnimplementedChangeDataServer
}

func (*earlierStore) EventFeed(cdcpb.ChangeData_EventFeedServer) error { return nil }

// Off a terminal, `backup --log` prints a line each minute. It warns of a store of an earlier release once.
func TestBackupLogReportsItsState(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	store := grpc.NewServer()
	cdcpb.RegisterChangeDataServer(store, new(earlierStore))
	go func() { _ = store.Serve(listener) }()
	defer store.Stop()
	scheduler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"count": 1, "stores": [{"store": {"id": 1, "address": %q}}]}`, listener.Addr())
	}))
	defer scheduler.Close()
	pd, err := pdapi.New(strings.TrimPrefix(scheduler.URL, "http://"))
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("../../../test/compat/testdata/backups/transactional")))
	changes, _, err := backup.OpenChanges(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, changes.Close()) }()
	cmd, said := new(cobra.Command), new(bytes.Buffer)
	cmd.SetErr(said)
	l := logState{
		backups: &backups{options: &options{timeout: time.Minute}}, cmd: cmd, pd: pd, changes: changes, kept: new(progress),
	}
	began := time.Now()
	report := func(after time.Duration) string {
		said.Reset()
		require.NoError(t, l.report(t.Context(), began.Add(after)))
		return said.String()
	}
	require.Regexp(t, "^the backup has all changes up to .*\nwarning: .* gaps may be missed.*\n$", report(0))
	require.NotEmpty(t, changes.Doubted(changes.End+1))
	require.Empty(t, report(time.Second))
	require.Regexp(t, "^warning: the changes still end at .*\n$", report(logEvery))
}
