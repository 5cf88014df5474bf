//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

const accounts, opening = 40, 100

func account(n int) []byte { return fmt.Appendf(nil, "bank/%02d", n) }

func openAccounts(t *testing.T, db *shoal.DB) {
	require.NoError(t, db.Update(within(t), func(tx *shoal.Tx) (err error) {
		for n := range accounts {
			err = errors.Join(err, tx.Add(account(n), opening))
		}
		return err
	}))
}

// plus returns a balance after a change.
func plus(balance []byte, change int) []byte {
	n, _ := strconv.Atoi(string(balance)) // the audit notices a balance that is no number
	return fmt.Append(nil, n+change)
}

// A transfer has the changes of two accounts, in the order of their keys.
type transfer [2]struct {
	key    []byte
	change int
}

func drawTransfer() transfer {
	a, b, sum := rand.N(accounts), rand.N(accounts-1), 1+rand.N(9)
	if b >= a {
		b++
	}
	return transfer{{account(min(a, b)), sum}, {account(max(a, b)), -sum}}
}

// mode has the options of a transaction of client-go.
type mode struct{ onePhase, async, pessimistic, fair bool }

// bank starts transfers with both libraries, and audits.
func (d *drill) bank(c *process.Cluster, dbs []*shoal.DB) {
	// A pessimistic lock whose answer is lost blocks its account for this time, by default for 20 s.
	atomic.StoreUint64(&transaction.ManagedLockTTL, 3000)
	client, err := rawclient.OpenTxn(d.t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(d.t, err)
	d.t.Cleanup(func() {
		d.stop()
		require.NoError(d.t, client.Close())
	})
	for _, m := range []mode{
		{},
		{onePhase: true},
		{async: true},
		{pessimistic: true},
		{pessimistic: true, fair: true, async: true, onePhase: true},
	} {
		d.run(fmt.Sprintf("client-go %+v", m), func(ctx context.Context) error { return m.transfer(ctx, client) })
	}
	d.run("transfers", func(ctx context.Context) error { return dbs[0].Update(ctx, drawTransfer().readAndPut) })
	d.run("transfers with Add", func(ctx context.Context) error { return dbs[1].Update(ctx, drawTransfer().add) })
	d.run("audits", func(ctx context.Context) error { return audit(ctx, d.t, dbs[1]) })
}

func (tr transfer) readAndPut(tx *shoal.Tx) error {
	old, err := tx.GetMany(tr[0].key, tr[1].key)
	if err != nil {
		return err
	}
	return errors.Join(tx.Put(tr[0].key, plus(old[0], tr[0].change)), tx.Put(tr[1].key, plus(old[1], tr[1].change)))
}

func (tr transfer) add(tx *shoal.Tx) error {
	return errors.Join(tx.Add(tr[0].key, int64(tr[0].change)), tx.Add(tr[1].key, int64(tr[1].change)))
}

func (m mode) transfer(ctx context.Context, client *txnkv.Client) error {
	start, err := client.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	txn, err := client.Begin(tikv.WithStartTS(start))
	if err != nil {
		return err
	}
	txn.SetEnable1PC(m.onePhase)
	txn.SetEnableAsyncCommit(m.async)
	txn.SetPessimistic(m.pessimistic)
	for _, of := range drawTransfer() {
		old, err := m.read(ctx, txn, of.key)
		if err == nil {
			err = txn.Set(of.key, plus(old, of.change))
		}
		if err != nil {
			return errors.Join(err, txn.Rollback())
		}
	}
	return txn.Commit(ctx)
}

func (m mode) read(ctx context.Context, txn *txnkv.KVTxn, key []byte) ([]byte, error) {
	if !m.pessimistic {
		entry, err := txn.Get(ctx, key)
		return entry.Value, err
	}
	if m.fair {
		txn.StartAggressiveLocking()
	}
	locks := kv.NewLockCtx(txn.StartTS(), kv.LockAlwaysWait, time.Now())
	locks.InitReturnValues(1)
	err := txn.LockKeys(ctx, locks, key)
	if m.fair && err == nil {
		txn.DoneAggressiveLocking(ctx)
	} else if txn.IsInAggressiveLockingMode() {
		txn.CancelAggressiveLocking(ctx)
	}
	return locks.Values[string(key)].Value, err
}

func total(tx *shoal.Tx) (sum int, _ error) {
	for row, err := range tx.Scan(shoal.Prefix("bank/")) {
		if err != nil {
			return 0, err
		}
		balance, err := strconv.Atoi(string(row.Value))
		if err != nil {
			return 0, err
		}
		sum += balance
	}
	return sum, nil
}

// audit fails the test if a snapshot has a wrong total.
func audit(ctx context.Context, t *testing.T, db *shoal.DB) error {
	return db.View(ctx, func(tx *shoal.Tx) error {
		sum, err := total(tx)
		if err == nil {
			assert.Equal(t, accounts*opening, sum, "the bank's total")
		}
		return err
	})
}

// aLongTransaction lasts until short ones have committed. It commits if they have changed nothing that it
// has read. Otherwise it begins again until its context ends, and then names a contended key.
func aLongTransaction(t *testing.T, d *drill, db *shoal.DB) {
	report := []byte("report")
	require.NoError(t, db.Update(within(t), func(tx *shoal.Tx) error {
		_, err := tx.Get([]byte("count/lost"))
		d.awaitProgress(d.named("transfers"))
		return errors.Join(err, tx.Put(report, []byte("undisturbed")))
	}))

	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	runs := 0
	err := db.Update(ctx, func(tx *shoal.Tx) error {
		if runs++; runs == 3 {
			cancel()
		}
		sum, err := total(tx)
		if err != nil {
			return err
		}
		d.awaitProgress(d.named("transfers"))
		return tx.Put(report, fmt.Append(nil, sum))
	})
	require.ErrorIs(t, err, shoal.ErrConflict)
	var conflict *shoal.Error
	require.ErrorAs(t, err, &conflict)
	require.Regexp(t, `^bank/\d\d$`, string(conflict.Key))
	require.ErrorContains(t, err, string(conflict.Key))
	value, err := db.Get(within(t), report)
	require.NoError(t, err)
	require.Equal(t, "undisturbed", string(value))
}
