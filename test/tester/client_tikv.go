package tester

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	tikvtxn "github.com/tikv/client-go/v2/txnkv/transaction"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/rawclient"
)

// tikvDriver is client-go, a neighbour on the same keys. It has only updates and views. The history includes
// them, but the rules for errors are not those of that library.
type tikvDriver struct {
	cluster *client.Cluster
	*txnkv.Client
	// life ends at close, which then waits for the calls. The library would repeat their requests for a minute.
	life  context.Context
	end   context.CancelFunc
	calls *sync.RWMutex
}

var tikvModes = []string{"two-phases", "async", "one-phase", "pessimistic", "fair"}

// aboveAllKeys is greater than each key that is drawn.
const aboveAllKeys = "\xff\xff\xff\xff"

// lockTTLMillis is how long the pessimistic locks of a dead program last. The default is 20 seconds.
const lockTTLMillis = 3000

const errNotDrawn = brokenPromise("client-go has no such call")

// inDoubt is the error of a commit that may have been applied.
type inDoubt struct{ error }

func openTiKV(ctx context.Context, a Access) (driver, error) {
	atomic.StoreUint64(&tikvtxn.ManagedLockTTL, lockTTLMillis)
	cluster, err := a.connect()
	if err != nil {
		return nil, err
	}
	txn, err := rawclient.Txn(ctx, cluster, a.Keyspace)
	if err != nil {
		cluster.Close()
	}
	life, end := context.WithCancel(ctx)
	return tikvDriver{cluster, txn, life, end, new(sync.RWMutex)}, err
}

// close leaves the locks of running transactions, as the death of a program does.
func (d tikvDriver) close() {
	d.end()
	d.calls.Lock()
	defer d.calls.Unlock()
	_ = d.Close()
	d.cluster.Close()
}

func (tikvDriver) promise(c *Call) Promise {
	return Promise{Exact: true, Weak: true, Locking: c.Mode == "pessimistic" || c.Mode == "fair"}
}

func (tikvDriver) kindOf(err error) Kind {
	if errors.As(err, new(inDoubt)) {
		return undetermined
	}
	return unavailable
}

func (d tikvDriver) transact(_ context.Context, c *Call, at uint64, fn func(transaction) error) (uint64, error) {
	d.calls.RLock()
	defer d.calls.RUnlock()
	ctx := d.life
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	var options []tikv.TxnOption
	if at != 0 {
		options = append(options, tikv.WithStartTS(at))
	}
	txn, err := d.Begin(options...)
	if err != nil {
		return 0, err
	}
	defer func() {
		if ctx.Err() == nil {
			_ = txn.Rollback() // fails after a commit
		}
	}()
	txn.SetPessimistic(d.promise(c).Locking)
	txn.SetEnableAsyncCommit(c.Mode == "async" || c.Mode == "one-phase")
	txn.SetEnable1PC(c.Mode == "one-phase")
	if c.Op == "view" && c.Mode == "follower" {
		txn.GetSnapshot().SetReplicaRead(kv.ReplicaReadFollower)
	}
	if err := fn(tikvTx{ctx, d, txn, c.Mode == "fair"}); err != nil {
		return 0, err
	}
	if err = txn.Commit(ctx); err != nil && !tikverr.IsErrWriteConflict(err) {
		return 0, inDoubt{err}
	}
	return 0, err
}

func (tikvDriver) get(context.Context, Key) ([]byte, error) { return nil, errNotDrawn }

func (tikvDriver) set(context.Context, *Call, write) (uint64, error) { return 0, errNotDrawn }

func (tikvDriver) watch(context.Context, *Call, uint64, func(Batch) bool) error { return errNotDrawn }

func (tikvDriver) newLease(context.Context, time.Duration) (lease, error) { return nil, errNotDrawn }

type tikvTx struct {
	ctx  context.Context
	d    tikvDriver
	txn  *txnkv.KVTxn
	fair bool
}

func (tikvTx) buffers() bool { return true }

func (tx tikvTx) timestamp() (uint64, error) { return tx.txn.StartTS(), nil }

func (tx tikvTx) get(keys []Key, many bool) ([][]byte, error) {
	if !many {
		entry, err := tx.txn.Get(tx.ctx, []byte(keys[0]))
		if tikverr.IsErrNotFound(err) {
			err = nil
		}
		return [][]byte{entry.Value}, err
	}
	// The library returns a key that is named twice although the transaction has deleted it.
	found, err := tx.txn.BatchGet(tx.ctx, bytesOf(distinct(keys)))
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = found[string(key)].Value
	}
	return values, err
}

func (tx tikvTx) scan(s *Step, yield func(Key, []byte) bool) error {
	span := s.span()
	if span.End == "" { // the library cannot scan backwards from the end
		span.End = aboveAllKeys
	}
	if span.Start >= span.End {
		return nil
	}
	open, from, to := tx.txn.Iter, span.Start, span.End
	if s.Reverse {
		open, from, to = tx.txn.IterReverse, to, from
	}
	rows, err := open([]byte(from), []byte(to))
	if err != nil {
		return err
	}
	defer rows.Close()
	for count := 0; err == nil && rows.Valid(); err = rows.Next() {
		if key := Key(rows.Key()); !key.isReserved() {
			count++
			if !yield(key, rows.Value()) || count == s.Limit {
				break
			}
		}
	}
	return err
}

func (tx tikvTx) write(w write) error {
	if tx.txn.IsPessimistic() {
		if err := tx.lock([]byte(w.Key)); err != nil {
			return err
		}
	}
	if w.data == nil {
		return tx.txn.Delete([]byte(w.Key))
	}
	return tx.txn.Set([]byte(w.Key), w.data)
}

func (tx tikvTx) lock(key []byte) error {
	const waitMillis = 300
	ts, err := tx.d.CurrentTimestamp(oracle.GlobalTxnScope)
	if err != nil {
		return err
	}
	if tx.fair {
		tx.txn.StartAggressiveLocking()
		defer tx.txn.DoneAggressiveLocking(tx.ctx)
	}
	return tx.txn.LockKeys(tx.ctx, kv.NewLockCtx(ts, waitMillis, time.Now()), key)
}

func (tikvTx) fence(lock) error { return errNotDrawn }
