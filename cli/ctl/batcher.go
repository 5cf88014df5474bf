package ctl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pingcap/errors"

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

	// seen and last, the previous row's key, belong to the goroutine that reads.
	seen seenKeys
	last []byte

	expired int64 // rows that were left out
	written int64 // rows of the file that are done, skipped ones included
}

// batch has consecutive rows of a file.
type batch struct {
	rows []rowfile.Row
	// before is the number of rows above the first one, and line is the line of that one.
	before int64
	line   int
	// end is the reason why no batch follows, or nil.
	end error
}

func (all batch) rowsSoFar() int64 { return all.before + int64(len(all.rows)) }

// run writes all rows. Its error names the rows that are written.
func (b *batcher) run(ctx context.Context) error {
	for next := b.readAhead(); ; {
		all, err := next(ctx)
		if err != nil {
			return b.stopped(err, "run again")
		}
		b.written = all.before
		if err := b.write(ctx, all); err != nil {
			return err
		}
		if all.end != nil {
			return b.end(ctx, all.end)
		}
	}
}

// readAhead returns a function that returns the next batch, and begins to read the one after it. It fails
// only with its context.
//
// A pipe may be silent for any time, and no read of it can be interrupted. So nobody waits for the goroutine
// that reads, and a caller that has stopped before the last batch must not use the reader any more.
func (b *batcher) readAhead() (next func(context.Context) (batch, error)) {
	ahead := make(chan batch, 1)
	begin := func(n int64) { go func() { ahead <- b.read(n) }() }
	begin(0)
	return func(ctx context.Context) (batch, error) {
		select {
		case <-ctx.Done():
			return batch{}, ctx.Err()
		case all := <-ahead:
			if all.end == nil {
				begin(all.rowsSoFar())
			}
			return all, nil
		}
	}
}

// read reads the batch that follows n rows.
func (b *batcher) read(n int64) batch {
	all := batch{rows: make([]rowfile.Row, 0, batchRows), before: n}
	for size := 0; len(all.rows) < batchRows && size < batchBytes; n++ {
		var row rowfile.Row
		if row, all.end = b.next(n); all.end != nil {
			break
		}
		if n < b.skip {
			all.before++
			continue
		}
		if len(all.rows) == 0 {
			all.line = b.rows.Line()
		}
		all.rows, size = append(all.rows, row), size+len(row.Key)+len(row.Value)
	}
	return all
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
	if b.seen.sorted && err == nil && bytes.Compare(row.Key, b.last) < 0 {
		err = errUnsorted
	}
	if b.last = row.Key; err != nil {
		err = &rowfile.RowError{Row: int(n + 1), Line: b.rows.Line(), Err: err}
	}
	return row, err
}

var errUnsorted = errors.NewNoStackError(
	"its key comes before that of the row above, and --ingest needs rows sorted by their keys; " +
		"sort the file byte by byte, or leave --ingest out")

// An expired row is left out, so the value that it replaces would stay.
var errExpiredRepetition = errors.NewNoStackError(
	"it has the key of an earlier row, and its TTL has ended: remove this row, and delete the key if it must be absent")

func hasExpired(row rowfile.Row, now time.Time) bool {
	return !row.Expires.IsZero() && !row.Expires.After(now)
}

// end returns the result of an import whose file has ended with err, after all its rows are written.
func (b *batcher) end(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil: // Ctrl-C may have stopped the program that writes the file, too
		return b.stopped(ctx.Err(), "run again")
	case err != io.EOF:
		return b.stopped(err, "mend the file and run again")
	}
	return b.checkSkip(b.written)
}

// stopped returns the error of an import that has stopped between two batches.
func (b *batcher) stopped(cause error, advice string) error {
	if b.written == 0 || b.dryRun {
		return fmt.Errorf("%w; %s", cause, b.progress())
	}
	return fmt.Errorf("%w; %s: %s, with --skip %d to leave those out", cause, b.progress(), advice, b.written)
}

// checkSkip returns an error if a file of n rows has fewer than are to be skipped.
func (b *batcher) checkSkip(n int64) error {
	if n < b.skip {
		return errors.Errorf("the file has %s, and --skip leaves out %d", form.Count(n, "row"), b.skip)
	}
	return nil
}

func (b *batcher) write(ctx context.Context, all batch) error {
	if len(all.rows) == 0 {
		return nil
	}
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
