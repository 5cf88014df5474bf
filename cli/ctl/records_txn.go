package ctl

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pingcap/errors"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/rpc"
)

// txnRecords accesses the keys of transactions for one command. All reads of the command see one snapshot,
// and each write is a transaction.
type txnRecords struct {
	client *txnkv.Client
	at     uint64    // the snapshot's timestamp; 0 before the first read
	held   time.Time // until then the snapshot's versions are kept anyway
}

// A barrier keeps the versions that a long read needs. It is renewed while the command reads, and expires
// afterwards.
const (
	barrierAfter = 20 * time.Second
	barrierFor   = 5 * time.Minute
)

// snapshot returns the command's snapshot.
func (t *txnRecords) snapshot(ctx context.Context) (*txnsnapshot.KVSnapshot, error) {
	switch {
	case t.at == 0:
		at, err := t.client.GetTimestamp(ctx)
		if err != nil {
			return nil, err
		}
		t.at, t.held = at, time.Now().Add(barrierAfter)
	case time.Now().After(t.held):
		least, err := t.client.GetPDClient().UpdateServiceGCSafePoint(rpc.Optional(ctx), fmt.Sprintf("shoal-ctl-%d", t.at),
			int64(barrierFor/time.Second), t.at)
		// Without the right admin the command reads on like any client: stores refuse a snapshot that gc has
		// passed.
		if err != nil && errcode.OfAny(err) != errcode.Denied {
			return nil, errors.Annotate(err, "the snapshot cannot be kept")
		}
		if least > t.at {
			return nil, errors.New("the snapshot is given up: old versions are collected too early for this command")
		}
		t.held = time.Now().Add(barrierAfter)
	}
	s := t.client.GetSnapshot(t.at)
	s.SetRPCInterceptor(interceptor.GetRPCInterceptorFromCtx(ctx)) // iterators have no context
	return s, nil
}

func (t *txnRecords) get(ctx context.Context, key []byte) ([]byte, error) {
	s, err := t.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	entry, err := s.Get(ctx, key)
	if !tikverr.IsErrNotFound(err) {
		return entry.Value, err
	}
	// Other clients may write an empty value, which client-go finds only in a scan.
	found, _, err := t.page(ctx, &pages{keyRange: keyRange{start: key, end: append(bytes.Clone(key), 0)}}, 1)
	if len(found) > 0 {
		return []byte{}, err
	}
	return nil, err
}

func (t *txnRecords) page(ctx context.Context, of *pages, rows int) (keys, values [][]byte, err error) {
	s, err := t.snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	s.SetKeyOnly(of.keysOnly)
	s.SetScanBatchSize(max(2, rows)) // the client replaces 1 by its default
	read, parts, reverse := make(chan readPage, 1), visibleParts(of), of.reverse
	go func() { read <- readRows(s, parts, reverse, rows) }()
	select {
	case p := <-read:
		return p.keys, p.values, p.err
	case <-ctx.Done(): // the client's iterators have no context
		return nil, nil, ctx.Err()
	}
}

type readPage struct {
	keys, values [][]byte
	err          error
}

// visibleParts returns the ranges that remain to be read, in order. The HTTP gateway's receipts are not the
// user's data, so a command shows them only if its range begins among them.
func visibleParts(of *pages) []keyrange.Range {
	r := keyrange.Range{Start: of.start, End: of.end}
	if of.reverse {
		r.Start, r.End = r.End, r.Start
	}
	if of.receipts || kvclient.IsReceipt(of.start) {
		return []keyrange.Range{r}
	}
	return kvclient.WithoutReceipts(r, of.reverse)
}

func readRows(s *txnsnapshot.KVSnapshot, parts []keyrange.Range, reverse bool, rows int) (p readPage) {
	for _, r := range parts {
		iterate, from, to := s.Iter, r.Start, r.End
		if reverse {
			iterate, from, to = s.IterReverse, r.End, r.Start
		}
		it, err := iterate(from, to)
		for ; err == nil && it.Valid(); err = it.Next() {
			p.keys, p.values = append(p.keys, it.Key()), append(p.values, it.Value())
			if len(p.keys) == rows {
				return p // before the client asks for more
			}
		}
		if err != nil {
			return readPage{err: err}
		}
	}
	return p
}

var (
	// errNoTTL follows a choice of chooseKindForTTL that is outdated.
	errNoTTL      = errors.New("the cluster has just begun to hold transactions: run the command again")
	errEmptyValue = errors.New("the value is empty, which transactions do not have: \"kv del\" removes a key")
)

func (t *txnRecords) ttl(context.Context, []byte) (*uint64, error) { return nil, errNoTTL }

func (t *txnRecords) put(ctx context.Context, key, value []byte, ttl uint64) error {
	if ttl > 0 {
		return errNoTTL
	}
	return t.putAll(ctx, [][]byte{key}, [][]byte{value})
}

func (t *txnRecords) putAll(ctx context.Context, keys, values [][]byte) error {
	return t.commit(ctx, func(txn *transaction.KVTxn) error {
		for i, key := range keys {
			if len(values[i]) == 0 {
				return errEmptyValue
			}
			if err := txn.Set(key, values[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *txnRecords) del(ctx context.Context, keys [][]byte) error {
	return t.commit(ctx, func(txn *transaction.KVTxn) error {
		for _, key := range keys {
			if err := txn.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
}

// delRange deletes page by page, each in a transaction, so that older snapshots keep the keys.
func (t *txnRecords) delRange(ctx context.Context, r keyRange) error {
	for p := (pages{records: t, keyRange: r, keysOnly: true, receipts: true}); !p.done; {
		var keys [][]byte
		err := rawclient.AtRate(ctx, func(ctx context.Context) (err error) {
			keys, _, err = p.next(ctx, longestPage)
			return err
		})
		if err != nil {
			return err
		}
		if err := rawclient.AtRate(ctx, func(ctx context.Context) error { return t.del(ctx, keys) }); err != nil {
			return err
		}
	}
	return nil
}

// commit writes changes that must not depend on anything that was read, because it repeats them after a
// conflict. It waits until no lock remains, because the process may exit next, but not beyond the end of ctx:
// the client tries an unreachable store for minutes, and readers resolve the locks that are left.
func (t *txnRecords) commit(ctx context.Context, change func(txn *transaction.KVTxn) error) error {
	for {
		at, err := t.client.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		txn, err := t.client.Begin(tikv.WithStartTS(at))
		if err != nil {
			return err
		}
		var background sync.WaitGroup
		txn.SetBackgroundGoroutineLifecycleHooks(transaction.LifecycleHooks{
			Pre: func() { background.Add(1) }, Post: background.Done,
		})
		if err := change(txn); err != nil {
			_ = txn.Rollback() // nothing was sent yet
			return err
		}
		err = txn.Commit(ctx)
		unlocked := make(chan struct{})
		go func() { background.Wait(); close(unlocked) }()
		select {
		case <-unlocked:
		case <-ctx.Done():
		}
		if !tikverr.IsErrWriteConflict(err) || ctx.Err() != nil {
			return err
		}
	}
}
