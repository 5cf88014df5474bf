//go:build e2e

package txn

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// Eight clients with contexts of 500 ms use a key whose holder has died. At full size, the locks have the
// client's usual TTL, and commits must resume within five seconds of its end.
//
// The test ends at the first commit. Afterwards the clients queue behind each other, and on a slow machine
// one of them gets the lock after its deadline, which blocks the key for another TTL.
func TestImpatientClientsOutliveADeadHolder(t *testing.T) {
	const clients = 8
	ttl := size.Pick(2*time.Second, 20*time.Second)
	usual := atomic.SwapUint64(&transaction.ManagedLockTTL, uint64(ttl.Milliseconds()))
	defer atomic.StoreUint64(&transaction.ManagedLockTTL, usual)
	client, ctx := connect(t, shoaltest.Start(t))
	for _, fair := range []bool{false, true} {
		key, holder, killed := fmt.Sprint("hot/", fair), begin(t, client), uint32(0)
		holder.SetPessimistic(true)
		locks := kv.NewLockCtx(holder.StartTS(), kv.LockAlwaysWait, time.Now())
		locks.Killed = &killed
		require.NoError(t, holder.LockKeys(ctx, locks, []byte(key)))
		atomic.StoreUint32(&killed, 1) // ends its heartbeats
		died := time.Now()

		var all sync.WaitGroup
		var committed atomic.Bool
		for range clients {
			all.Go(func() {
				for !committed.Load() && ctx.Err() == nil {
					err := writeImpatiently(ctx, client, key, fair)
					if err == nil {
						committed.Store(true)
					}
				}
			})
		}
		all.Wait()
		require.True(t, committed.Load(), "the key stays blocked")
		t.Logf("fair %t: a client had committed %s after the holder died", fair, time.Since(died))
		if size.Full() {
			require.Less(t, time.Since(died), ttl+5*time.Second)
		}
	}
}

// writeImpatiently changes a key if it gets the lock within 500 ms.
func writeImpatiently(ctx context.Context, client *txnkv.Client, key string, fair bool) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	defer txn.Rollback()
	txn.SetPessimistic(true)
	if fair {
		txn.StartAggressiveLocking()
	}
	limited, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	if _, err := lockKey(limited, client, txn, key, kv.LockAlwaysWait); err != nil {
		return err
	}
	if fair {
		txn.DoneAggressiveLocking(ctx)
	}
	if err := txn.Set([]byte(key), []byte("changed")); err != nil {
		return err
	}
	return txn.Commit(ctx)
}
