package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/form"
)

// batcher writes the rows of a file in batches. It reads the next batch while it writes one.
type batcher struct {
	rows    rowfile.Reader
	prefix  []byte // put before every key
	limits  rowLimits
	skip    int64         // number of rows to skip
	timeout time.Duration // for one attempt to write a batch
	put     func(ctx context.Context, rows []rowfile.Row) error
	done    func(rows int, bytes int64) // called after each batch
	state   string                      // past participle for messages: "written"
	// dryRun omits the advice to skip the good rows, because an import that followed it would lack them.
	dryRun bool

	reading batch
	seen    seenKeys
	// failed ends a batch early, so that a slow pipe does not delay the error of the previous one.
	failed atomic.Bool

	// writing has at most one goroutine, which owns the fields below it.
	writing errgroup.Group
	expired int64 // rows that were left out
	written int64 // rows of the file that are done, skipped ones included
}

// batch has consecutive rows, of which the first begins on a line.
type batch struct {
	rows        []rowfile.Row
	line, bytes int
}

// run writes all rows. Its error names the rows that are written.
func (b *batcher) run(ctx context.Context) error {
	for n := int64(0); ; n++ {
		row, err := b.next(n)
		if err != nil {
			return b.end(ctx, n, err)
		}
		if n < b.skip {
			b.written++
			continue
		}
		r := &b.reading
		if len(r.rows) == 0 {
			r.rows, r.line = make([]rowfile.Row, 0, batchRows), b.rows.Line()
		}
		r.rows, r.bytes = append(r.rows, row), r.bytes+len(row.Key)+len(row.Value)
		if len(r.rows) >= batchRows || r.bytes >= batchBytes || b.failed.Load() {
			if err := b.beginWrite(ctx); err != nil {
				return err
			}
		}
	}
}

// next returns row n of the file, which it checks unless the row is skipped.
func (b *batcher) next(n int64) (rowfile.Row, error) {
	row, err := b.rows.Next()
	if err != nil || n < b.skip {
		return row, err
	}
	if len(b.prefix) > 0 && len(row.Key) > 0 { // an empty key stays empty, so that the check refuses it
		row.Key = slices.Concat(b.prefix, row.Key)
	}
	err = b.limits.check(row)
	isRepeated := b.seen.add(row.Key)
	if isRepeated && err == nil && hasExpired(row, time.Now()) {
		err = errExpiredRepetition
	}
	if err != nil {
		err = &rowfile.RowError{Row: int(n + 1), Line: b.rows.Line(), Err: err}
	}
	return row, err
}

// An expired row is left out, so the value that it replaces would stay.
var errExpiredRepetition = errors.NewNoStackError(
	"it has the key of an earlier row, and its TTL has ended: remove this row, and delete the key if it must be absent")

func hasExpired(row rowfile.Row, now time.Time) bool {
	return !row.Expires.IsZero() && !row.Expires.After(now)
}

// end writes the last batch. The file had n rows and ended with err.
func (b *batcher) end(ctx context.Context, n int64, err error) error {
	if failed := cmp.Or(b.beginWrite(ctx), b.writing.Wait()); failed != nil {
		return failed
	}
	if err != io.EOF {
		if b.written == 0 || b.dryRun {
			return fmt.Errorf("%w; %s", err, b.progress())
		}
		return fmt.Errorf("%w; %s: mend the file and run again, with --skip %d to leave those out", err, b.progress(),
			b.written)
	}
	if err := ctx.Err(); err != nil { // Ctrl-C may have stopped the program that writes the file, too
		return fmt.Errorf("%w; %s", err, b.progress())
	}
	return b.checkSkip(n)
}

// checkSkip returns an error if a file of n rows has fewer than are to be skipped.
func (b *batcher) checkSkip(n int64) error {
	if n < b.skip {
		return errors.Errorf("the file has %s, and --skip leaves out %d", form.Count(n, "row"), b.skip)
	}
	return nil
}

// beginWrite waits until the previous batch is written, and begins to write the one that has been read.
func (b *batcher) beginWrite(ctx context.Context) error {
	if err := b.writing.Wait(); err != nil || len(b.reading.rows) == 0 {
		return err
	}
	full := b.reading
	b.reading = batch{}
	b.writing.Go(func() error {
		err := b.write(ctx, full)
		b.failed.Store(err != nil)
		return err
	})
	return nil
}

func (b *batcher) write(ctx context.Context, all batch) error {
	live, size := unexpired(all.rows, time.Now())
	err := kvclient.InHalves(0, len(live), func(from, to int) error {
		if from == to {
			return nil
		}
		if !b.limits.txn {
			return b.attempt(ctx, live[from:to])
		}
		return kvclient.AtRate(ctx, func(ctx context.Context) error { return b.attempt(ctx, live[from:to]) })
	})
	if err != nil && b.dryRun {
		return fmt.Errorf("%w; %s", err, b.progress())
	}
	if err != nil {
		return fmt.Errorf("%w; %s, rows %d to %d (from line %d on) may be or not: run again, with --skip %d to go on from there",
			err, b.progress(), b.written+1, b.written+int64(len(all.rows)), all.line, b.written)
	}
	b.written += int64(len(all.rows))
	b.expired += int64(len(all.rows) - len(live))
	b.done(len(live), size)
	return nil
}

// unexpired returns the rows that have not expired, and the bytes of their keys and values.
func unexpired(rows []rowfile.Row, now time.Time) (live []rowfile.Row, size int64) {
	live = make([]rowfile.Row, 0, len(rows))
	for _, row := range rows {
		if !hasExpired(row, now) {
			live, size = append(live, row), size+int64(len(row.Key)+len(row.Value))
		}
	}
	return live, size
}

// notes describes the lines and rows that have not become keys of their own.
func (b *batcher) notes() []string {
	notes := b.rows.Notes()
	if n := b.seen.repeated; n > 0 {
		notes = append(notes, form.Count(n, "row")+" had the key of an earlier row, and replaced its value")
	}
	if b.expired > 0 {
		notes = append(notes, "left out "+form.Count(b.expired, "row")+" whose TTL had ended")
	}
	return notes
}

// attempt writes a part of the batch within the timeout.
func (b *batcher) attempt(ctx context.Context, rows []rowfile.Row) error {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	err := b.put(ctx, rows)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ctx.Err(), err) // the reason for the end, and the error that delayed the write
	}
	return err
}

// progress describes the rows that are done.
func (b *batcher) progress() string {
	switch {
	case b.written <= b.skip:
		return "no row is " + b.state
	case b.skip > 0:
		return fmt.Sprintf("rows %d to %d are %s", b.skip+1, b.written, b.state)
	case b.written == 1:
		return "the first row is " + b.state
	default:
		return fmt.Sprintf("the first %d rows are %s", b.written, b.state)
	}
}
