package bench

import (
	stderrors "errors"
	"fmt"
	"sync"
	"sync/atomic"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"

	"github.com/shoal-kv/shoal"
)

// total has the lowest and the highest possible sum of all amounts. The two differ while transactions are in
// progress, or if the outcome of some is undetermined.
type total struct{ least, most atomic.Uint64 }

// begin is called before the commit of a transaction that adds n.
func (t *total) begin(n uint64) { t.most.Add(n) }

// end is called with the outcome of that commit.
func (t *total) end(n uint64, err error) {
	switch {
	case err == nil:
		t.least.Add(n)
	case !tikverr.IsErrorUndetermined(err) && !stderrors.Is(err, shoal.ErrUndetermined):
		t.most.Add(-n)
	}
}

// audit reads one snapshot after another, and checks that its sum is within these limits. This finds lost
// updates, lost transactions, and transactions of which a reader sees only a part.
type audit struct {
	*txnBench
	result Check
	over   atomic.Bool
	done   sync.WaitGroup
}

// audit starts to read snapshots in the background.
func (b *txnBench) audit() *audit {
	a := &audit{txnBench: b}
	a.done.Go(func() {
		for !a.over.Load() {
			a.look()
		}
	})
	return a
}

// end reads a last snapshot, which contains all transactions of the run.
func (a *audit) end() *Check {
	a.over.Store(true)
	a.done.Wait()
	a.look()
	return &a.result
}

// look checks one snapshot. It contains all transactions that committed before its timestamp, and none that
// begins to commit later.
func (a *audit) look() {
	a.result.Snapshots++
	least := a.total.least.Load()
	txn, err := a.store.Begin()
	most := a.total.most.Load()
	var sum uint64
	if err == nil {
		a.result.Keys, sum, err = a.sum(txn)
	}
	switch {
	case err != nil && !stderrors.Is(err, errWrong):
		a.result.Unread++
		a.result.Failure = err.Error()
	case err != nil:
		a.wrong("%v", err)
	case a.Workload != Insert && a.result.Keys != a.Txn.Keys:
		a.wrong("%d keys are there, %d were written", a.result.Keys, a.Txn.Keys)
	case sum < least || sum > most:
		a.wrong("the total of %d keys is %d; it must be between %d and %d; %s", a.result.Keys, sum, least, most,
			a.readAgain(txn))
	}
}

// readAgain describes a second read of a snapshot with a wrong total. If the total is then right, the first
// read was wrong. Otherwise the stored versions are.
func (a *audit) readAgain(txn *txnkv.KVTxn) string {
	_, sum, err := a.sum(txn)
	if err != nil {
		return fmt.Sprintf("a second read at timestamp %d has failed: %v", txn.StartTS(), err)
	}
	return fmt.Sprintf("a second read at timestamp %d gives %d", txn.StartTS(), sum)
}

func (a *audit) wrong(format string, args ...any) {
	a.result.Wrong++
	if len(a.result.Listed) < listed {
		a.result.Listed = append(a.result.Listed,
			fmt.Sprintf("snapshot %d: "+format, append([]any{a.result.Snapshots}, args...)...))
	}
}

// sum returns the number of keys that a transaction reads, and their total.
func (b *txnBench) sum(txn *txnkv.KVTxn) (keys int, sum uint64, err error) {
	txn.GetSnapshot().SetScanBatchSize(scanBatch)
	it, err := txn.Iter(b.key(0), b.key(b.limit))
	if err != nil {
		return 0, 0, err
	}
	defer it.Close()
	for ; it.Valid(); keys++ {
		amount, err := b.amount(it.Key(), it.Value())
		if err != nil {
			return 0, 0, fmt.Errorf("%s: %w", it.Key(), err)
		}
		sum += amount
		if err := it.Next(); err != nil {
			return 0, 0, err
		}
	}
	return keys, sum, nil
}

// scanBatch is the number of keys that an audit reads with one request.
const scanBatch = 1024
