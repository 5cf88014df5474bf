//go:build e2e

package compat

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
)

// Transfers across regions commit at stores of both releases. Each acknowledged transfer must be applied
// once, and no other one.
func TestRollingUpgradeUnderTransfers(t *testing.T) {
	t.Parallel()
	rollingUpgrade(t, startTransfers)
}

// bank has one account for each key of the load's first writer.
type bank struct {
	t  *testing.T
	db *shoal.DB
	// balances are those after the acknowledged transfers.
	balances [keysEach]atomic.Int64
}

func startTransfers(t *testing.T, c *cluster) *load {
	db, err := shoal.Open(t.Context(), c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	b := &bank{t: t, db: db}
	for i := range keysEach {
		require.NoError(t, db.Put(t.Context(), loadKey(0, i), []byte("0")))
	}
	return startLoad(t, b.step, func() {
		for i, balance := range b.audit() {
			require.Equal(t, b.balances[i].Load(), balance, "account %d", i)
		}
	})
}

// step makes the nth transfer of a writer, or checks the total.
func (b *bank) step(w, n int) {
	if n%10 == 0 {
		b.audit()
		return
	}
	random := rand.New(rand.NewPCG(uint64(w), uint64(n)))
	from, to := random.IntN(keysEach), random.IntN(keysEach)
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if err := b.db.Update(ctx, func(tx *shoal.Tx) error {
		return errors.Join(changeBalance(tx, from, -1), changeBalance(tx, to, 1))
	}); err != nil {
		b.t.Errorf("transfer from %d to %d: %v", from, to, err)
		return
	}
	b.balances[from].Add(-1)
	b.balances[to].Add(1)
}

// changeBalance does without Add, with which a transaction never commits in parallel.
func changeBalance(tx *shoal.Tx, account int, by int64) error {
	value, err := tx.Get(loadKey(0, account))
	if err != nil {
		return err
	}
	balance, err := strconv.ParseInt(string(value), 10, 64)
	return errors.Join(err, tx.Put(loadKey(0, account), strconv.AppendInt(nil, balance+by, 10)))
}

// audit checks the total of a snapshot, and returns its balances.
func (b *bank) audit() (balances [keysEach]int64) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	keys, total := make([][]byte, keysEach), int64(0)
	for i := range keys {
		keys[i] = loadKey(0, i)
	}
	err := b.db.View(ctx, func(tx *shoal.Tx) error {
		values, err := tx.GetMany(keys...)
		for i := 0; err == nil && i < len(values); i++ {
			balances[i], err = strconv.ParseInt(string(values[i]), 10, 64)
			total += balances[i]
		}
		return err
	})
	if err != nil || total != 0 {
		b.t.Errorf("the total is %d; %v", total, err)
	}
	return balances
}
