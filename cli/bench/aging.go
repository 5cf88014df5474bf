package bench

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/tikv/client-go/v2/txnkv"
)

// The workloads of transactions whose cost depends on the age of the data: on old versions and deleted keys.
// Scan is one of them too.
const (
	Absent  Workload = "absent"  // gets a key that the load has written and deleted
	Reverse Workload = "reverse" // scans backward
	List    Workload = "list"    // scans without a transaction
	Queue   Workload = "queue"   // appends a key, scans the first keys, and deletes the first one
)

// ages reports whether the workload is one of this file.
func (o *Txn) ages() bool {
	return slices.Contains([]Workload{Absent, Scan, Reverse, List, Queue}, o.Workload)
}

// age does the reads and writes of such a workload.
func (c *txnClient) age(ctx context.Context, txn *txnkv.KVTxn) error {
	if c.Workload == Queue {
		return c.rotateQueue(txn)
	}
	if c.Workload == Absent {
		found, err := get(ctx, txn, [][]byte{c.key(c.keys[0])})
		if err == nil && len(found) > 0 {
			return errWrong
		}
		return err
	}
	from, to := c.scanned()
	keys, _, err := scanTxn(txn, from, to, c.Rows, c.Workload == Reverse)
	if err == nil && (len(keys) == 0 || !bytes.Equal(keys[0], c.key(c.keys[0]))) {
		return errMissing
	}
	return err
}

// scanned returns the range of a scan. As in most programs, the number of rows ends the scan, and the bound
// is far away.
func (c *txnClient) scanned() (from, to []byte) {
	if c.Workload == Reverse {
		return c.key(0), c.key(c.keys[0] + 1)
	}
	return c.key(c.keys[0]), c.key(c.limit)
}

// queue returns the prefix of the client's own queue.
func (c *txnClient) queue() string { return fmt.Sprintf("%squeue-%d/", c.Prefix, c.id) }

// queued returns the pair that a transaction appends to that queue.
func (c *txnClient) queued(ts uint64) (key, value []byte) {
	stamp(c.value, c.id, ts)
	return fmt.Appendf(nil, "%s%019d", c.queue(), ts), c.value
}

// rotateQueue appends a key to the client's own queue, and deletes the first key once the queue has Rows
// keys. The keys are timestamps, so a later run continues the queue.
func (c *txnClient) rotateQueue(txn *txnkv.KVTxn) error {
	keys, _, err := scanTxn(txn, []byte(c.queue()), []byte(c.queue()+"~"), c.Rows, false)
	if err == nil && len(keys) == c.Rows {
		err = txn.Delete(keys[0])
	}
	if err != nil {
		return err
	}
	return txn.Set(c.queued(txn.StartTS()))
}

// scanTxn returns up to limit pairs of [from, to), and asks the stores for no more than these.
func scanTxn(txn *txnkv.KVTxn, from, to []byte, limit int, reverse bool) (keys, values [][]byte, err error) {
	snap := txn.GetSnapshot()
	snap.SetScanBatchSize(max(limit, 2)) // the library replaces 1 with its default
	open := snap.Iter
	if reverse {
		open, from, to = snap.IterReverse, to, from
	}
	it, err := open(from, to)
	if err != nil {
		return nil, nil, err
	}
	defer it.Close()
	for ; err == nil && it.Valid(); err = it.Next() {
		keys, values = append(keys, it.Key()), append(values, it.Value())
		if len(keys) == limit {
			break
		}
	}
	return keys, values, err
}
