//go:build e2e

package txn

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// A store stays within its memory with any number of open locks, and while reads miss its caches. S29: it
// loses no lock when it is killed, although the last ones are only in its memory and its raft log.
func TestOpenLocksFitIntoMemoryAndSurviveAKill(t *testing.T) {
	const perTxn, limit, program = 5000, 256, 64 // the pages of the program do not count in the limit of MiB
	txns, value := size.Pick(6, 200), []byte(strings.Repeat("v", 200))
	config := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "memory-usage-limit = '%dMiB'", limit), 0o600))
	c := process.StartCluster(t, process.Binary(t), 1, "--config", config)
	client, _ := connect(t, c)
	store, ctx := c.Stores[0], t.Context()
	keysOf := func(txn int) (keys []string) {
		for n := range perTxn {
			keys = append(keys, fmt.Sprintf("%06d/%06d", n, txn))
		}
		return keys
	}
	requireWithinLimit := func() {
		t.Logf("at most %d MiB were resident", store.PeakMemory()>>20)
		require.Less(t, store.PeakMemory()>>20, limit+program)
	}

	var starts []uint64
	for n := range txns {
		txn := begin(t, client)
		for _, key := range keysOf(n) {
			require.NoError(t, txn.Set([]byte(key), value))
		}
		locks, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
		require.NoError(t, err)
		locks.SetLockTTL(uint64(time.Hour.Milliseconds()))
		require.NoError(t, locks.PrewriteAllMutations(ctx))
		locks.CloseTTLManager()
		starts = append(starts, txn.StartTS())
		write(t, client, map[string]string{"committed": fmt.Sprint(n)})
	}
	requireWithinLimit()
	store.Kill()
	store.Start()

	for n, start := range starts {
		commit := &kvrpcpb.CommitRequest{StartVersion: start, CommitVersion: begin(t, client).StartTS()}
		for _, key := range keysOf(n) {
			commit.Keys = append(commit.Keys, []byte(key))
		}
		var answer *kvrpcpb.CommitResponse
		require.Eventually(t, func() bool { // all keys are in one region
			backoff := tikv.NewBackoffer(ctx, int(patience.Milliseconds()))
			at, err := client.GetRegionCache().LocateKey(backoff, commit.Keys[0])
			if err != nil {
				return false
			}
			resp, err := client.SendReq(backoff, tikvrpc.NewRequest(tikvrpc.CmdCommit, commit), at.Region, patience)
			if err != nil {
				return false
			}
			answer = resp.Resp.(*kvrpcpb.CommitResponse)
			return answer.RegionError == nil
		}, patience, 10*time.Millisecond)
		require.Nil(t, answer.Error, "the commit of a lost lock fails")
	}
	for n := range txns {
		require.Len(t, read(t, client, keysOf(n)...), perTxn)
	}
	requireWithinLimit()
}
