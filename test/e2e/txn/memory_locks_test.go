//go:build e2e

package txn

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// With pessimistic-txn.in-memory, a lock survives a transfer and a planned stop. A crash of the leader
// loses it: then a second transaction gets the lock, and the commit of the first one fails.
func TestLocksInMemory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "store.toml")
	require.NoError(t, os.WriteFile(file, []byte("[pessimistic-txn]\nin-memory = true\n"), 0o600))
	c := process.StartCluster(t, process.Binary(t), 3, "--config", file)
	client, ctx := connect(t, c)
	lock := func(key string) (*txnkv.KVTxn, error) {
		txn := begin(t, client)
		txn.SetPessimistic(true)
		require.NoError(t, txn.Set([]byte(key), []byte("v")))
		return txn, txn.LockKeys(ctx, kv.NewLockCtx(txn.StartTS(), kv.LockNoWait, time.Now()), []byte(key))
	}
	survives := func(key string, event func(leader int)) {
		owner, err := lock(key)
		require.NoError(t, err)
		event(c.Leading(0))
		_, err = lock(key)
		require.ErrorIs(t, err, tikverr.ErrLockAcquireFailAndNoWaitSet, key)
		require.NoError(t, owner.Commit(ctx))
	}

	first, err := lock("crash")
	require.NoError(t, err)
	leader := c.Stores[c.Leading(0)]
	leader.Kill()
	second, err := lock("crash")
	require.NoError(t, err)
	require.NoError(t, second.Commit(ctx))
	require.ErrorContains(t, first.Commit(ctx), "PessimisticLockNotFound")
	leader.Start()
	c.WaitSettled()

	survives("stop", func(leader int) {
		c.Stores[leader].Stop()
		c.Stores[leader].Start()
		c.WaitSettled()
	})
	survives("transfer", func(leader int) { c.Lead((leader + 1) % 3) })
}
