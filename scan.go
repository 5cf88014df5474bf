package shoal

import (
	"context"
	"iter"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/tracing"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// A ScanOption changes a scan.
type ScanOption func(*scanOptions)

type scanOptions struct {
	reverse, limited, keysOnly, versions bool
	limit                                int
}

func scanOptionsOf(options []ScanOption) (o scanOptions) {
	for _, apply := range options {
		apply(&o)
	}
	return o
}

// query returns the scan of a range, after count rows of earlier ranges.
func (o scanOptions) query(r keyrange.Range, count int) keyclient.Scan {
	return keyclient.Scan{
		Range: r, Reverse: o.reverse, KeysOnly: o.keysOnly, Versions: o.versions, Limit: max(0, o.limit-count),
	}
}

// KeysOnly makes a scan return nil for each value, which the stores then need not send.
func KeysOnly() ScanOption { return func(o *scanOptions) { o.keysOnly = true } }

// Reverse makes a scan begin with the last key of its range.
func Reverse() ScanOption { return func(o *scanOptions) { o.reverse = true } }

// Limit ends a scan after n rows. It has the effect of a break, but no further rows are fetched.
func Limit(n int) ScanOption { return func(o *scanOptions) { o.limited, o.limit = true, n } }

// Scan returns the rows of a range, in the order of their keys. It fetches them in pages while the loop runs.
// An error is the last item. No row follows the end of the context, not even one that is already fetched. The
// loop may write: it sees the writes from before its beginning, and no later ones.
//
// In an Update, the transaction depends on the part of the range that the loop has passed, and on no more: if
// the loop stops at the first row, changes behind that row cause no conflict.
func (tx *Tx) Scan(r Range, options ...ScanOption) iter.Seq2[Row, error] {
	return scanAs(tx, r, scanOptionsOf(options), rowOf)
}

// ScanEntries is [Tx.Scan] with the versions of the rows.
func (tx *Tx) ScanEntries(r Range, options ...ScanOption) iter.Seq2[Entry, error] {
	o := scanOptionsOf(options)
	o.versions = true
	return scanAs(tx, r, o, entryOf)
}

func scanAs[T any](tx *Tx, r Range, o scanOptions, convert func(keyclient.Row) T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		more, count := !o.limited || o.limit > 0, 0
		var err error
		for _, part := range kvclient.WithoutReceipts(keyrange.Range(r), o.reverse) {
			if !more || err != nil {
				break
			}
			scan := o.query(part, count)
			scan.Peek = tx.peeks
			err = tx.txn.Scan(tx.ctx, scan, func(row keyclient.Row) bool {
				if tx.fail(checkContext(tx.ctx)) != nil {
					return false
				}
				count++
				if o.keysOnly {
					row.Value = nil
				}
				more = yield(convert(row), nil) && count != o.limit
				return more
			})
			err = tx.txn.Fail(err)
		}
		if err != nil && more {
			var none T
			yield(none, tx.db.public(tx.ctx, err))
		}
	}
}

// Scan is [Tx.Scan] in a [DB.View] of its own, which begins with the loop. All rows are from one snapshot,
// however many they are. A scan of few rows usually needs one round trip instead of two.
func (db *DB) Scan(ctx context.Context, r Range, options ...ScanOption) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		o := scanOptionsOf(options)
		rows, ok, err := db.scanPresent(ctx, r, o)
		switch {
		case err != nil:
			yield(Row{}, db.public(ctx, err))
		case ok:
			for _, row := range rows {
				if err := checkContext(ctx); err != nil {
					yield(Row{}, err)
					break
				}
				if o.keysOnly {
					row.Value = nil
				}
				if !yield(rowOf(row), nil) {
					break
				}
			}
		default:
			db.scanInView(ctx, r, options, yield)
		}
	}
}

// scanPresent tries a scan without a timestamp.
func (db *DB) scanPresent(ctx context.Context, r Range, o scanOptions) (rows []keyclient.Row, ok bool, err error) {
	if err := db.checkUsable(ctx); err != nil {
		return nil, false, err
	}
	parts := kvclient.WithoutReceipts(keyrange.Range(r), o.reverse)
	if len(parts) == 0 || len(parts) > 1 && !o.limited || o.limited && o.limit <= 0 {
		return nil, false, nil
	}
	ctx, span := tracing.Start(ctx, "shoal.scan")
	defer endSpan(span, &err)
	rows, ok, err = db.kv.Keys().ScanPresent(ctx, o.query(parts[0], 0))
	return rows, ok && (len(parts) == 1 || len(rows) == o.limit), err
}

func (db *DB) scanInView(ctx context.Context, r Range, options []ScanOption, yield func(Row, error) bool) {
	began := false
	err := db.View(ctx, func(tx *Tx) error {
		began = true
		tx.Scan(r, options...)(yield)
		return nil
	})
	if !began { // otherwise the loop has received the error
		yield(Row{}, err)
	}
}
