package kvclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// Transaction makes a Request the commit of a transaction that has read in earlier requests. The request's
// checks see the snapshot at ReadAt, and count as reads.
type Transaction struct {
	// ReadAt is the timestamp of the reads, and SafePoint that of Level.
	ReadAt, SafePoint uint64
	// Exclusive is set if the scheduler has issued ReadAt for this transaction alone. ReadAt then identifies the
	// transaction, and all copies of the request have one outcome, which its least written key records. A
	// receipt would do the same, but its region would take part in every commit.
	Exclusive bool
	// Retry is set if an earlier run of the transaction was rolled back. Readers then cannot delay the commit.
	Retry bool
	// Keys and Ranges must be unchanged at the commit.
	Keys   [][]byte
	Ranges []keyrange.Range
}

// The limits of a request with a Transaction, in place of MaxOps. Its keys and ranges have MaxBytes of their
// own.
const MaxWrites, MaxReads = keyclient.MaxWrites, keyclient.MaxReads

// ErrLargeTransaction rejects a request beyond MaxWrites or MaxReads.
var ErrLargeTransaction = errcode.Errorf(errcode.TooLarge, "a transaction may write at most %d keys, and read at most %d keys and ranges "+
	"with %d MiB of keys: divide it", MaxWrites, MaxReads, MaxBytes>>20)

// validateTransaction is the part of Validate for a request with a Transaction.
func (r *Request) validateTransaction(raw bool) error {
	t, size := r.Transaction, 0
	for _, key := range t.Keys {
		if err := CheckKey(key); err != nil {
			return err
		}
		size += len(key)
	}
	for _, in := range t.Ranges {
		if err := cmp.Or(CheckBound(in.Start), CheckBound(in.End)); err != nil {
			return err
		}
		size += len(in.Start) + len(in.End)
	}
	switch {
	case raw:
		return errcode.Errorf(errcode.Unsupported, "raw keys have no transactions")
	case len(r.Ops) > MaxWrites || len(t.Keys)+len(t.Ranges) > MaxReads || size > MaxBytes:
		return ErrLargeTransaction
	case len(r.Checks)+len(r.Acks) > MaxOps:
		return ErrTooManyOps
	case r.Receipt != nil:
		return errcode.Errorf(errcode.Invalid, "a commit with read, transaction or acks takes no Idempotency-Key: the ID "+
			"of a transaction or an acknowledgement makes it safe to repeat")
	case !r.Writes() || r.Has(Get) || len((&Request{Ops: r.Ops}).Keys()) < len(r.Ops):
		return errcode.Errorf(errcode.Invalid, "a commit with read, transaction or acks must write, each key once, and cannot have gets")
	}
	return nil
}

// applyTransaction is Apply for a request with a Transaction. The rows of its adds have no values, because
// the stores compute the sums.
func (c *Client) applyTransaction(ctx context.Context, r *Request) (Result, error) {
	t := r.Transaction
	// This error says nothing about other copies of the request. Their outcome may be lost with the history.
	if _, err := c.Snapshot(ctx, Level{At: t.ReadAt, SafePoint: t.SafePoint}); err != nil {
		return Result{}, err
	}
	if t.Exclusive {
		return c.commitExclusive(ctx, r)
	}
	repeated := t.Retry
	return c.repeat(ctx, func() (Result, error) {
		txn, err := c.prepare(ctx, r, keyclient.Terms{ReadAt: t.ReadAt})
		if err != nil {
			return Result{}, err
		}
		commitTS, err := txn.Commit(ctx, repeated)
		repeated = true
		return r.resultAt(commitTS), r.commitError(err)
	})
}

// applyAcks is Apply for a request that acknowledges, and has not read before. It is a transaction that
// begins now.
func (c *Client) applyAcks(ctx context.Context, r Request) (Result, error) {
	for retry := false; ; retry = true {
		s, err := c.Snapshot(ctx, Level{})
		if err != nil {
			return Result{}, err
		}
		r.Transaction = &Transaction{ReadAt: s.TS, Retry: retry}
		if res, err := c.Apply(ctx, &r); errcode.Of(err) != errcode.Changed {
			return res, err
		}
	}
}

// commitExclusive returns the outcome that all copies of a request share. Each error but Undetermined has
// RolledBack set.
func (c *Client) commitExclusive(ctx context.Context, r *Request) (Result, error) {
	start, commitTS := r.Transaction.ReadAt, uint64(0)
	txn, err := c.prepare(ctx, r, keyclient.Terms{Start: start, Age: c.age(start), Repeatable: true})
	if err == nil {
		commitTS, err = txn.Commit(ctx, r.Transaction.Retry)
		err = r.commitError(err)
	} else { // another copy may have passed this step
		var unknown error
		if commitTS, unknown = c.keys.Settle(ctx, start, r.primary()); unknown != nil {
			return Result{}, errcode.Errorf(errcode.Undetermined, "%v; this copy of the request has failed: %v", unknown, err)
		}
	}
	if commitTS != 0 {
		return r.resultAt(commitTS), nil
	}
	final := *AsError(err)
	final.RolledBack = final.Code != errcode.Undetermined
	return Result{}, &final
}

// primary returns the least key that a commit writes. It must follow from the request alone, and the rows of
// leases do not. So a commit in which such a row would come first also deletes the least reserved key.
func (r *Request) primary() []byte {
	written := make([][]byte, 0, len(r.Ops)+len(r.Acks))
	for _, op := range r.Ops {
		written = append(written, op.Key)
	}
	for _, at := range r.Acks {
		written = append(written, consumerKey(at.Name))
	}
	least := slices.MinFunc(written, bytes.Compare)
	if slices.ContainsFunc(r.Ops, r.expires) && bytes.Compare(least, receipts.Start) > 0 {
		return receipts.Start
	}
	return least
}

// prepare evaluates the checks and leases of a request, and returns its transaction.
func (c *Client) prepare(ctx context.Context, r *Request, terms keyclient.Terms) (*keyclient.Txn, error) {
	if err := c.checkAt(ctx, r, r.Transaction.ReadAt); err != nil {
		return nil, err
	}
	txn := c.begin(r, terms)
	for _, key := range r.readKeys() {
		txn.Depend(key)
	}
	for _, in := range r.Transaction.Ranges {
		for _, part := range WithoutReceipts(in, false) {
			txn.DependOn(part)
		}
	}
	for _, at := range r.Acks {
		if err := c.Ack(ctx, txn, at); err != nil {
			return nil, err
		}
	}
	if primary := r.primary(); bytes.Equal(primary, receipts.Start) {
		_ = txn.Write(keyclient.Write{Op: atomicpb.Delete, Key: primary}) // the commit reports it
	}
	if !slices.ContainsFunc(r.Ops, r.expires) {
		return txn, nil
	}
	return txn, c.Expire(ctx, txn, r.expiringPuts())
}

// checkAt returns an error unless the checks of a request hold at a timestamp.
func (c *Client) checkAt(ctx context.Context, r *Request, ts uint64) error {
	checks := &Request{Checks: r.Checks, ShowValues: r.ShowValues}
	rows, err := c.getAll(ctx, Snapshot{TS: ts}, checks.reads(), r.Admit)
	if err == nil {
		_, err = checks.evaluate(rows)
	}
	return err
}

// readKeys returns the keys that a transaction has read or checks. Reserved keys always read as absent.
func (r *Request) readKeys() [][]byte {
	return slices.DeleteFunc(append(r.keys(), r.Transaction.Keys...), IsReceipt)
}

// commitError returns Changed for a conflict that the same request would have again.
func (r *Request) commitError(err error) error {
	conflict, ok := errors.AsType[*errcode.Error](err)
	if !ok || conflict.Code != errcode.Conflict {
		return err
	}
	const advice = ": run the transaction again from its first read"
	key := conflict.Key
	if IsReceipt(key) {
		return errcode.Errorf(errcode.Changed, "another transaction has changed a lease, a TTL or a consumer of this transaction, "+
			"and nothing was written"+advice)
	}
	inRange := slices.ContainsFunc(r.Transaction.Ranges, func(in keyrange.Range) bool { return in.Contains(key) })
	isRead := slices.ContainsFunc(r.readKeys(), func(read []byte) bool { return bytes.Equal(read, key) })
	if !r.Transaction.Exclusive && !inRange && !isRead {
		return err
	}
	changed := &Error{Code: errcode.Changed, Text: keyclient.DescribeConflict(conflict) + advice}
	changed.Key, changed.Encoding = shown(key, cmp.Or(r.ShowValues, form.Text))
	return changed
}

func (r *Request) resultAt(commitTS uint64) Result {
	res := Result{Rows: make([]Row, len(r.Ops)), Timestamp: commitTS}
	for i, op := range r.Ops {
		if res.Rows[i].Key = op.Key; op.Kind != Delete {
			res.Rows[i].Value, res.Rows[i].Version = op.Value, TxnVersion(commitTS)
		}
	}
	return res
}
