package ctl

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/rpc"
)

// withoutAdvice replaces the client's error at the end of ctx, because options.explain adds the stores'
// reason and the advice.
func withoutAdvice(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(ctx.Err(), err)
}

// txnRecords accesses the keys of transactions for one command. All reads of the command see one snapshot,
// and each write is a transaction.
type txnRecords struct {
	kv   *kvclient.Client
	at   uint64    // the snapshot's timestamp; 0 before the first read
	held time.Time // gc keeps the snapshot's versions until this time
	// timeout limits the read of a page's deadlines.
	timeout time.Duration
}

// A barrier keeps the versions that a long read needs. It is renewed while the command reads, and expires
// afterwards.
const barrierAfter = 20 * time.Second

// snapshot returns the command's snapshot.
func (t *txnRecords) snapshot(ctx context.Context) (_ keyclient.Snapshot, err error) {
	switch {
	case t.at == 0:
		t.at, err = t.kv.Keys().Timestamp(ctx)
	case time.Now().After(t.held):
		err = t.hold(ctx)
	default:
		return keyclient.Snapshot{TS: t.at}, nil
	}
	if err == nil {
		t.held = time.Now().Add(barrierAfter)
	}
	return keyclient.Snapshot{TS: t.at}, withoutAdvice(ctx, err)
}

// hold sets or renews the barrier. Without the right admin, the command continues without a barrier, like any
// client: stores refuse a snapshot that gc has passed.
func (t *txnRecords) hold(ctx context.Context) error {
	err := t.kv.Hold(rpc.Optional(ctx), fmt.Sprintf("shoal-ctl-%d", t.at), t.at)
	if errcode.Of(err) == errcode.Denied {
		return nil
	}
	return err
}

func (t *txnRecords) get(ctx context.Context, key []byte) ([]byte, error) {
	s, err := t.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	row, err := t.kv.Keys().Get(ctx, s, key)
	return row.Value, withoutAdvice(ctx, err)
}

func (t *txnRecords) page(ctx context.Context, of *pages, rows int) (keys, values [][]byte, err error) {
	s, err := t.snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	return of.walk(ctx, t.kv.Keys(), s, rows, visibleParts(of)...)
}

// visibleParts returns the ranges that remain to be read, in order. The HTTP gateway's receipts are not the
// user's data, so a command shows them only if its range begins among them.
func visibleParts(of *pages) []keyrange.Range {
	r := of.ascending()
	if of.receipts || kvclient.IsReceipt(of.Start) {
		return []keyrange.Range{r}
	}
	return kvclient.WithoutReceipts(r, of.reverse)
}

func (t *txnRecords) ttl(ctx context.Context, key []byte) (*uint64, error) {
	s, err := t.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	row, err := t.kv.Get(ctx, kvclient.Snapshot{TS: s.TS}, key, true)
	if row.Value == nil {
		return nil, withoutAdvice(ctx, err)
	}
	return &row.TTL, withoutAdvice(ctx, err)
}

func (t *txnRecords) put(ctx context.Context, key, value []byte, ttl uint64) error {
	if ttl > 0 {
		op := kvclient.Op{Kind: kvclient.Put, Key: key, Value: value, TTL: ttl}
		_, err := t.kv.Apply(ctx, &kvclient.Request{Ops: []kvclient.Op{op}})
		if errcode.Of(err) == errcode.Undetermined {
			noteWrite(ctx)
		}
		return withoutAdvice(ctx, err)
	}
	return t.commit(ctx, []keyclient.Write{{Key: key, Value: value}}, nil)
}

func (t *txnRecords) putAll(ctx context.Context, rows []rowfile.Row) error {
	var writes []keyclient.Write
	var expiring []lease.Put
	written := make(map[string]bool, len(rows))
	for _, row := range slices.Backward(rows) {
		if written[string(row.Key)] {
			continue
		}
		written[string(row.Key)] = true
		writes = append(writes, keyclient.Write{Key: row.Key, Value: row.Value})
		if !row.Expires.IsZero() {
			expiring = append(expiring, lease.Put{Key: row.Key, Value: row.Value, Deadline: timestamp.At(row.Expires)})
		}
	}
	return t.commit(ctx, writes, expiring)
}

func (t *txnRecords) mayExpire(ctx context.Context, r keyrange.Range, timeout time.Duration) (bool, error) {
	for p := (pages{records: t, Range: lease.Bindings()}); !p.done; {
		limited, cancel := context.WithTimeout(ctx, timeout)
		keys, values, err := p.next(limited, longestPage)
		cancel()
		if err != nil {
			return false, err
		}
		for i, key := range keys {
			if bound := lease.BoundKey(lease.Row{Key: key, Value: values[i]}); bound != nil && r.Contains(bound) {
				return true, nil
			}
		}
	}
	return false, nil
}

func (t *txnRecords) withDeadlines(ctx context.Context, rows []rowfile.Row) (kept []rowfile.Row, leased int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	keys := make([][]byte, len(rows))
	for i, row := range rows {
		keys[i] = row.Key
	}
	ends, err := lease.Begin(t.kv.LeaseStore(), t.at).Expiries(ctx, keys)
	if err != nil {
		return nil, 0, withoutAdvice(ctx, err)
	}
	for _, row := range rows {
		switch end := ends[string(row.Key)]; {
		case end.Lease != 0:
			leased++
			continue
		case end.Deadline != 0:
			row.Expires = timestamp.Time(end.Deadline)
		}
		kept = append(kept, row)
	}
	return kept, leased, nil
}

func (t *txnRecords) del(ctx context.Context, keys [][]byte) error {
	writes := make([]keyclient.Write, len(keys))
	for i, key := range keys {
		writes[i] = keyclient.Write{Op: atomicpb.Delete, Key: key}
	}
	return t.commit(ctx, writes, nil)
}

// delRange deletes page by page, each in a transaction, so that older snapshots keep the keys.
func (t *txnRecords) delRange(ctx context.Context, r keyrange.Range, deleted *keyCount) error {
	for p := (pages{records: t, Range: r, keysOnly: true, receipts: true}); !p.done; {
		var keys [][]byte
		err := kvclient.AtRate(ctx, func(ctx context.Context) (err error) {
			keys, _, err = p.next(ctx, longestPage)
			return err
		})
		if err != nil {
			return err
		}
		if err := kvclient.AtRate(ctx, func(ctx context.Context) error { return t.del(ctx, keys) }); err != nil {
			return err
		}
		if !kvclient.IsReceipt(r.Start) { // as in visibleParts
			keys = slices.DeleteFunc(keys, kvclient.IsReceipt)
		}
		deleted.add(keys)
	}
	return nil
}

// retryPause is the pause before a write begins again.
const retryPause = 50 * time.Millisecond

// commit applies writes in one transaction; of several writes to one key, the last one remains. The writes
// must not depend on any read, because commit repeats them after a conflict, and while the disks are full.
func (t *txnRecords) commit(ctx context.Context, writes []keyclient.Write, expiring []lease.Put) error {
	for repeated := false; ; repeated = true {
		txn := t.kv.Keys().BeginWith(keyclient.Terms{})
		for _, w := range writes {
			w.Key = bytes.Clone(w.Key) // the commit may use the keys after its return
			_ = txn.Write(w)           // the commit reports it
		}
		if len(expiring) > 0 {
			_ = txn.Fail(t.kv.Expire(ctx, txn, expiring)) // the commit reports it
		}
		_, err := txn.Commit(ctx, repeated)
		if err == nil && len(writes) > 0 || errcode.Of(err) == errcode.Undetermined {
			noteWrite(ctx)
		}
		if errcode.Of(err) == errcode.Throttled { // kvclient.AtRate needs the code also after a timeout
			return err
		}
		again := errcode.RolledBack(err) || errcode.Of(err) == errcode.Full && refusedByFullDisks(ctx)
		if !again || !wait.Sleep(ctx, retryPause) {
			return withoutAdvice(ctx, err)
		}
	}
}
