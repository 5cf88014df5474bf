//go:build e2e

package year

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/watch"
)

// bank is the load of transactions. Tellers move money between accounts, whose sum stays 0. Each teller also
// counts its transfers, and keeps a ledger of the last ones, so that regions grow, split, empty and merge.
type bank struct {
	t      *testing.T
	client *txnkv.Client
}

const accounts, ledgerLength = 500, 100

// protocols are the ways to commit. Each has one teller.
var protocols = []string{"two-phase", "one-phase", "async", "pessimistic"}

type teller struct {
	*bank
	protocol string
	// count is the number of its transfers. If undetermined is set, there may be one more.
	count        int
	undetermined bool
}

func accountKey(i int) []byte                 { return fmt.Appendf(nil, "account/%03d", i%accounts) }
func countKey(protocol string) []byte         { return []byte("count/" + protocol) }
func ledgerKey(protocol string, n int) []byte { return fmt.Appendf(nil, "ledger/%s/%06d", protocol, n) }

func (y *year) startBank() {
	// After a conflict, TiKV's client can leave a pessimistic lock behind. Its usual TTL equals longestWait.
	atomic.StoreUint64(&transaction.ManagedLockTTL, 5000)
	b := &bank{t: y.t}
	y.bank = b
	b.open(y.cluster)
	y.t.Cleanup(func() {
		y.clients.stop()
		b.close()
	})
	y.await("the accounts", func() error {
		txn, err := b.client.Begin()
		if err != nil {
			return err
		}
		for i := range accounts {
			txn.Set(accountKey(i), padded(0, 400))
		}
		return txn.Commit(y.t.Context())
	})
	for _, protocol := range protocols {
		t := &teller{bank: b, protocol: protocol}
		y.clients.start(&client{name: protocol + " teller", pause: 2 * poll, attempt: t.transfer, direct: true})
	}
	m := y.startMirror(watch.Options{Keyspace: "bank", Txn: true}, balanced)
	compare := func() error {
		copied, ts := m.state()
		if ts == 0 {
			return errors.New("the bank's mirror is incomplete")
		}
		stored, err := snapshot(b.client, ts)
		if err == nil {
			require.Equal(y.t, stored, copied, "the bank's mirror at %d", ts)
		}
		return err
	}
	y.checks = append(y.checks, func() { y.await("the bank's mirror", compare) })
}

func (b *bank) open(c *cluster) {
	c.await("a client of the bank", func() (err error) {
		b.client, err = rawclient.OpenTxnIn(b.t.Context(), "bank", c.pd(), c.secrets.of("program"), false)
		return err
	})
}

func (b *bank) close() {
	if b.client != nil {
		b.client.Close()
	}
	b.client = nil
}

func (t *teller) transfer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	txn, err := t.client.Begin()
	if err != nil {
		return err
	}
	txn.SetEnable1PC(t.protocol == "one-phase")
	txn.SetEnableAsyncCommit(t.protocol == "async")
	txn.SetPessimistic(t.protocol == "pessimistic")
	i := rand.N(accounts)
	from, to, counter := accountKey(i), accountKey(i+1+rand.N(accounts-1)), countKey(t.protocol)
	values, err := txn.BatchGet(ctx, [][]byte{from, to, counter})
	if err == nil && txn.IsPessimistic() { // the locks fail if a key has changed since it was read
		err = txn.LockKeys(ctx, kv.NewLockCtx(txn.StartTS(), kv.LockAlwaysWait, time.Now()), from, to, counter)
	}
	if err != nil {
		txn.Rollback()
		return err
	}
	read := func(key []byte) int { return number(values[string(key)].Value) }
	if count := read(counter); count != t.count {
		assert.True(t.t, t.undetermined && count == t.count+1, "%s is %d after %d transfers", counter, count, t.count)
		t.count, t.undetermined = count, false
	}
	amount, length := 1+rand.N(9), 300
	if t.count%50 == 0 {
		length = 6000 // such a value goes into a blob file
	}
	txn.Set(from, padded(read(from)-amount, 100))
	txn.Set(to, padded(read(to)+amount, 100))
	txn.Set(counter, padded(t.count+1, 1))
	txn.Set(ledgerKey(t.protocol, t.count), padded(amount, length))
	if t.count >= ledgerLength {
		txn.Delete(ledgerKey(t.protocol, t.count-ledgerLength))
	}
	if err := txn.Commit(ctx); err != nil {
		t.undetermined = t.undetermined || tikverr.IsErrorUndetermined(err)
		return err
	}
	t.count, t.undetermined = t.count+1, false
	return nil
}

// balanced returns an error unless the bank consists of whole transfers.
func balanced(r rows) error {
	sum, keys := 0, accounts
	for i := range accounts {
		sum += number(r[string(accountKey(i))])
	}
	for _, protocol := range protocols {
		count := number(r[string(countKey(protocol))])
		keys += min(count, 1) + min(count, ledgerLength)
		for n := max(0, count-ledgerLength); n < count; n++ {
			if key := ledgerKey(protocol, n); r[string(key)] == "" {
				return fmt.Errorf("%s is missing", key)
			}
		}
	}
	return unless(sum == 0 && len(r) == keys, "the accounts' sum is %d, and the bank has %d of %d keys", sum, len(r), keys)
}

func snapshot(c *txnkv.Client, ts uint64) (rows, error) {
	it, err := c.GetSnapshot(ts).Iter([]byte("a"), []byte("z"))
	if err != nil {
		return nil, err
	}
	defer it.Close()
	found := rows{}
	for ; err == nil && it.Valid(); err = it.Next() {
		found[string(it.Key())] = string(it.Value())
	}
	return found, err
}
