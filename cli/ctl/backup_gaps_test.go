//go:build e2e

package ctl

import (
	"bytes"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/services/backup"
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

func TestWatchRefusesFlagsOfTransactionsForRawKeys(t *testing.T) {
	t.Setenv(endpointsVariable, shoaltest.Start(t, shoaltest.Stores(1)).PD())
	ctl(t, "kv", "put", "a", "1", "--txn=false")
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
