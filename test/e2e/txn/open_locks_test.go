//go:build e2e

package txn

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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

	var open []transaction.CommitterProbe
	var secondaries sync.WaitGroup // client-go commits them in the background
	hooks := transaction.LifecycleHooks{Pre: func() { secondaries.Add(1) }, Post: secondaries.Done}
	for n := range txns {
		txn := begin(t, client)
		txn.SetBackgroundGoroutineLifecycleHooks(hooks)
		for _, key := range keysOf(n) {
			require.NoError(t, txn.Set([]byte(key), value))
		}
		locks, err := transaction.TxnProbe{KVTxn: txn}.NewCommitter(1)
		require.NoError(t, err)
		locks.SetLockTTL(uint64(time.Hour.Milliseconds()))
		require.NoError(t, locks.PrewriteAllMutations(ctx))
		locks.CloseTTLManager()
		open = append(open, locks)
		write(t, client, map[string]string{"committed": fmt.Sprint(n)})
	}
	requireWithinLimit()
	store.Kill()
	store.Start()

	for _, locks := range open { // a key whose lock is lost gets no value
		ts, err := client.GetTimestamp(ctx)
		require.NoError(t, err)
		locks.SetCommitTS(ts)
		require.NoError(t, locks.CommitMutations(ctx))
		secondaries.Wait()
	}
	for n := range txns {
		require.Len(t, read(t, client, keysOf(n)...), perTxn)
	}
	requireWithinLimit()
}
