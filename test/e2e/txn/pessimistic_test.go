//go:build e2e

package txn

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// lockKey locks a key and returns its value. wait is in milliseconds. After a conflict it reads again, as of
// a new timestamp, like a statement of a database.
func lockKey(ctx context.Context, client *txnkv.Client, txn *txnkv.KVTxn, key string, wait int64) (
	string, error,
) {
	for {
		ts, err := client.GetTimestamp(ctx)
		if err != nil {
			return "", err
		}
		c := kv.NewLockCtx(ts, wait, time.Now())
		c.InitReturnValues(1)
		if err = txn.LockKeys(ctx, c, []byte(key)); !tikverr.IsErrWriteConflict(err) {
			return string(c.Values[key].Value), err
		}
	}
}

// Each transaction locks the counter before it adds one, so none of them ever fails. In the second mode, the
// store passes the lock from one transaction to the next.
func TestTransactionsThatWaitForTheirTurn(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"counter": "0"})
	const clients = 10
	add := func(inStore bool) error {
		txn, err := client.Begin()
		if err != nil {
			return err
		}
		txn.SetPessimistic(true)
		if inStore {
			txn.StartAggressiveLocking()
		}
		value, err := lockKey(ctx, client, txn, "counter", kv.LockAlwaysWait)
		if err != nil {
			return errors.Join(err, txn.Rollback())
		}
		if inStore {
			txn.DoneAggressiveLocking(ctx)
		}
		n, err := strconv.Atoi(value)
		if err != nil {
			return err
		}
		if err := txn.Set([]byte("counter"), []byte(strconv.Itoa(n+1))); err != nil {
			return err
		}
		return txn.Commit(ctx)
	}
	for i, inStore := range []bool{false, true} {
		ends := make(chan error, clients)
		for range clients {
			go func() { ends <- add(inStore) }()
		}
		for range clients {
			require.NoError(t, <-ends)
		}
		require.Equal(t, strconv.Itoa((i+1)*clients), read(t, client, "counter")["counter"])
	}
}

// Two transactions, and then four, wait for each other in two regions. One of them gets the error, and after
// its rollback the others continue.
func transactionsInADeadlock(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	_, err := client.SplitRegions(ctx, [][]byte{[]byte("cycle/1")}, false, nil)
	require.NoError(t, err)
	for _, many := range []int{2, 4} {
		key := func(i int) string { return fmt.Sprint("cycle/", i%many) }
		var txns []*txnkv.KVTxn
		for i := range many {
			txn := begin(t, client)
			txn.SetPessimistic(true)
			_, err := lockKey(ctx, client, txn, key(i), kv.LockAlwaysWait)
			require.NoError(t, err)
			txns = append(txns, txn)
		}
		ends, began := make(chan error, many), time.Now()
		for i, txn := range txns {
			go func() {
				_, err := lockKey(ctx, client, txn, key(i+1), kv.LockAlwaysWait)
				if err != nil {
					ends <- errors.Join(err, txn.Rollback())
					return
				}
				ends <- errors.Join(txn.Set([]byte(key(i+1)), []byte("mine")), txn.Commit(ctx))
			}()
		}
		var deadlock *tikverr.ErrDeadlock
		require.ErrorAs(t, <-ends, &deadlock)
		t.Logf("the error came after %v", time.Since(began))
		require.Len(t, deadlock.WaitChain, many)
		for range many - 1 {
			require.NoError(t, <-ends)
		}
		require.Len(t, read(t, client, key(0), key(1), key(2), key(3)), many-1)
		gone := begin(t, client)
		for i := range many {
			require.NoError(t, gone.Delete([]byte(key(i))))
		}
		require.NoError(t, gone.Commit(ctx))
	}
}

// The answer to a lock request contains the key's value. On request, a key that does not exist is not locked.
// Both also hold for a lock that the store passes from one transaction to the next.
func locksTellWhatIsThere(t *testing.T, c *process.Cluster) {
	client, ctx := connect(t, c)
	write(t, client, map[string]string{"tell/there": "1", "tell/deleted": "1"})
	gone := begin(t, client)
	require.NoError(t, gone.Delete([]byte("tell/deleted")))
	require.NoError(t, gone.Commit(ctx))
	for _, inStore := range []bool{false, true} {
		for key, want := range map[string]string{"tell/there": "1", "tell/deleted": "", "tell/never": ""} {
			txn, other := begin(t, client), begin(t, client)
			txn.SetPessimistic(true)
			other.SetPessimistic(true)
			_, err := lockKey(ctx, client, txn, "tell/primary", kv.LockAlwaysWait)
			require.NoError(t, err)
			if inStore {
				txn.StartAggressiveLocking()
			}
			ts, err := client.GetTimestamp(ctx)
			require.NoError(t, err)
			ask := kv.NewLockCtx(ts, kv.LockNoWait, time.Now())
			ask.InitReturnValues(1)
			ask.InitCheckExistence(1)
			ask.LockOnlyIfExists = true
			require.NoError(t, txn.LockKeys(ctx, ask, []byte(key)))
			require.Equal(t, want, string(ask.Values[key].Value))
			require.Equal(t, want != "", ask.Values[key].Exists)
			_, err = lockKey(ctx, client, other, key, kv.LockNoWait)
			if want == "" {
				require.NoError(t, err, "%s is not locked", key)
			} else {
				require.ErrorIs(t, err, tikverr.ErrLockAcquireFailAndNoWaitSet)
			}
			if inStore {
				txn.CancelAggressiveLocking(ctx)
			}
			require.NoError(t, txn.Rollback())
			require.NoError(t, other.Rollback())
		}
	}
}

// T11: a transaction waits for the owner of a locked key. It does not get the lock before the owner ends, and
// then it sees the new value.
func TestLocksAreWaitedFor(t *testing.T) {
	client, ctx := connect(t, shoaltest.Start(t))
	write(t, client, map[string]string{"n": "1"})
	owner, other := begin(t, client), begin(t, client)
	owner.SetPessimistic(true)
	other.SetPessimistic(true)
	_, err := lockKey(ctx, client, owner, "n", kv.LockAlwaysWait)
	require.NoError(t, err)
	_, err = lockKey(ctx, client, other, "n", kv.LockNoWait)
	require.ErrorIs(t, err, tikverr.ErrLockAcquireFailAndNoWaitSet)
	_, err = lockKey(ctx, client, other, "n", 50)
	require.ErrorIs(t, err, tikverr.ErrLockWaitTimeout)

	got := make(chan string, 1)
	go func() {
		value, err := lockKey(ctx, client, other, "n", kv.LockAlwaysWait)
		if err != nil {
			value = err.Error()
		}
		got <- value
	}()
	require.NoError(t, owner.Set([]byte("n"), []byte("2")))
	require.NoError(t, owner.Commit(ctx))
	require.Equal(t, "2", <-got)
	require.NoError(t, other.Rollback())
}
