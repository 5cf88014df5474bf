package ctl

import (
	"bytes"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/request"
)

// file returns a CSV of n rows with values of valueBytes bytes.
func file(n, valueBytes int) rowfile.Reader {
	var text strings.Builder
	text.WriteString("key,value\n")
	for i := range n {
		fmt.Fprintf(&text, "%d,%s\n", i, strings.Repeat("x", valueBytes))
	}
	return rowfile.NewReader(strings.NewReader(text.String()), rowfile.Options{
		Format: rowfile.CSV, Plain: form.Text,
		Limit: 1 << 20,
	})
}

func newBatcher(rows rowfile.Reader, put func(ctx context.Context, rows []rowfile.Row) error) *batcher {
	return &batcher{
		rows: rows, limits: defaultRowLimits(), timeout: time.Minute, state: "written", put: put, done: func(int, int64) {},
	}
}

func TestBatchesAreBounded(t *testing.T) {
	for _, tc := range []struct {
		rows, valueBytes int
		want             []int
	}{
		{0, 0, nil},
		{1, 0, []int{1}},
		{2*batchRows + 1, 1, []int{batchRows, batchRows, 1}},
		{batchRows, 1, []int{batchRows}},
		{10, batchBytes / 4, []int{4, 4, 2}},
	} {
		var got []int
		next := 0
		b := newBatcher(file(tc.rows, tc.valueBytes), func(_ context.Context, rows []rowfile.Row) error {
			got = append(got, len(rows))
			for _, row := range rows {
				require.Equal(t, fmt.Sprint(next), string(row.Key))
				require.Len(t, row.Value, tc.valueBytes)
				next++
			}
			return nil
		})
		rows, bytes := 0, int64(0)
		b.done = func(n int, size int64) { rows, bytes = rows+n, bytes+size }
		require.NoError(t, b.run(t.Context()))
		require.Equal(t, tc.want, got)
		require.Equal(t, tc.rows, rows)
		require.GreaterOrEqual(t, bytes, int64(tc.rows*tc.valueBytes))
	}
}

func TestRowsThatFitAloneAreImported(t *testing.T) {
	var written []byte
	limit := 2
	put := func(_ context.Context, rows []rowfile.Row) error {
		if len(rows) > limit {
			return &request.LimitError{What: "entry size"}
		}
		for _, row := range rows {
			written = append(written, row.Key...)
		}
		return nil
	}
	require.NoError(t, newBatcher(file(10, 1), put).run(t.Context()))
	require.Equal(t, "0123456789", string(written))
	limit = 0
	require.ErrorContains(t, newBatcher(file(10, 1), put).run(t.Context()), "max entry size exceeded")
}

// TestAFailedBatchIsNamed checks that the error names the written rows, the uncertain rows, and how to
// continue.
func TestAFailedBatchIsNamed(t *testing.T) {
	for skip, want := range map[int64]string{
		0: "no luck; the first 1024 rows are written, rows 1025 to 2048 (from line 1026 on) may be or not: run again, with --skip 1024 to go on from there",
		2: "no luck; rows 3 to 1026 are written, rows 1027 to 2050 (from line 1028 on) may be or not: run again, with --skip 1026 to go on from there",
	} {
		calls := 0
		b := newBatcher(file(3*batchRows, 0), func(context.Context, []rowfile.Row) error {
			if calls++; calls == 2 {
				return stderrors.New("no luck")
			}
			return nil
		})
		b.skip = skip
		require.EqualError(t, b.run(t.Context()), want)
		require.Equal(t, 2, calls, "nothing is written after a failure")
	}
}

// silentPipe has some rows, and then neither continues nor ends before the test does.
type silentPipe struct {
	rowfile.Reader
	t          *testing.T
	rows, read int
}

func (p *silentPipe) Line() int { return p.read }

func (p *silentPipe) Next() (rowfile.Row, error) {
	if p.read == p.rows {
		<-p.t.Context().Done()
		return rowfile.Row{}, io.EOF
	}
	p.read++
	return rowfile.Row{Key: fmt.Append(nil, p.read)}, nil
}

func TestOneBatchIsReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipe := &silentPipe{t: t, rows: 3 * batchRows}
		err := newBatcher(pipe, func(context.Context, []rowfile.Row) error {
			synctest.Wait()
			return fmt.Errorf("%d rows are read", pipe.read)
		}).run(t.Context())
		require.ErrorContains(t, err, "2048 rows are read; no row is written, rows 1 to 1024 ")
	})
}

func TestASilentPipeDelaysNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fail := func(context.Context, []rowfile.Row) error { return io.ErrClosedPipe }
		require.ErrorIs(t, newBatcher(&silentPipe{t: t, rows: batchRows}, fail).run(t.Context()), io.ErrClosedPipe)

		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			cancel()
		}()
		b := newBatcher(&silentPipe{t: t, rows: batchRows + 1}, func(context.Context, []rowfile.Row) error { return nil })
		require.EqualError(t, b.run(ctx),
			"context canceled; the first 1024 rows are written: run again, with --skip 1024 to leave those out")
	})
}

func TestASilentPipeDelaysNoErrorOfSortedRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			cancel()
		}()
		require.ErrorIs(t, checkSorted(ctx, newBatcher(&silentPipe{t: t, rows: 3}, nil)), context.Canceled)

		b := newBatcher(&silentPipe{t: t, rows: 11}, nil) // its keys are decimal numbers
		b.seen.sorted = true
		require.ErrorContains(t, checkSorted(t.Context(), b), "row 10 (line 10): its key comes before")
	})
}

func TestTheOrderIsCheckedAcrossBatches(t *testing.T) {
	const skip = 3
	for _, good := range []int{skip + batchRows - 1, skip + batchRows, skip + 2*batchRows + 1} {
		text := "key,value\n\n"
		for i := range good {
			text += fmt.Sprintf("b%05d,\n", i)
		}
		check := func(text string) (rows int, _ error) {
			b := newBatcher(rowfile.NewReader(strings.NewReader(text),
				rowfile.Options{Format: rowfile.CSV, Plain: form.Text, Limit: 1 << 20}), nil)
			b.seen.sorted, b.skip, b.done = true, skip, func(n int, _ int64) { rows += n }
			err := checkSorted(t.Context(), b)
			return rows, err
		}
		rows, err := check(text + fmt.Sprintf("b%05d,again\n", good-1))
		require.NoError(t, err)
		require.Equal(t, good-skip, rows)
		_, err = check(text + "a,\nz,\n")
		require.ErrorContains(t, err, fmt.Sprintf("row %d (line %d): its key comes before", good+1, good+3))
	}
}

func TestAnInterruptedImportSaysHowFarItCame(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	b := newBatcher(file(2*batchRows, 0), func(context.Context, []rowfile.Row) error {
		cancel()
		return nil
	})
	b.put = func(ctx context.Context, _ []rowfile.Row) error {
		defer cancel()
		return ctx.Err()
	}
	err := b.run(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, err, "the first 1024 rows are written")

	// Ctrl-C also stops the program that writes into the pipe, so the end of the pipe is not the end of the
	// rows.
	ctx, cancel = context.WithCancel(t.Context())
	b = newBatcher(file(batchRows, 0), func(context.Context, []rowfile.Row) error {
		cancel()
		return nil
	})
	require.ErrorIs(t, b.run(ctx), context.Canceled)
}

func TestImportsPatienceIsABatchs(t *testing.T) {
	b := newBatcher(file(1, 0), func(ctx context.Context, _ []rowfile.Row) error {
		<-ctx.Done()
		return stderrors.New("busy")
	})
	b.timeout = time.Millisecond
	err := b.run(t.Context())
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "busy; no row is written, rows 1 to 1 (from line 2 on) may be or not")
}

func TestAnExpiredRowLeavesNoEarlierValueBehind(t *testing.T) {
	const table = "key,value,expires:rfc3339\ngone,1,2020-01-01T00:00:00Z\na,old,\na,new,2020-01-01T00:00:00Z\n"
	rows := rowfile.NewReader(strings.NewReader(table), rowfile.Options{
		Format: rowfile.CSV, Plain: form.Text, Limit: 100, Expiring: true,
	})
	err := newBatcher(rows, func(context.Context, []rowfile.Row) error { return nil }).run(t.Context())
	require.ErrorIs(t, err, errExpiredRepetition)
	require.ErrorContains(t, err, "line 4")
}

func TestAnImportWaitsForADebtBeyondItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		paid := time.Now().Add(time.Hour)
		b := newBatcher(file(3, 1), func(ctx context.Context, _ []rowfile.Row) error {
			if debt := time.Until(paid); debt > 0 {
				return fmt.Errorf(`keyspace "shop" is above its limit of 1 requests a second for another %s`, debt)
			}
			return ctx.Err()
		})
		b.limits.txn = true
		require.NoError(t, b.run(t.Context()))
		require.EqualValues(t, 3, b.written)
	})
}

func TestProgress(t *testing.T) {
	var out bytes.Buffer
	p := newProgress(&out, "imported", 100, false)
	p.add(1, 10, 10)
	require.Empty(t, out.String(), "a line every ten seconds is enough")
	p.every = 0
	p.add(2, 1014, 20)
	require.Regexp(t, `^imported 3 rows \(1KiB of keys and values\) in \d+m?s, \d+ rows/s\n$`, out.String())
	out.Reset()
	p.summary()
	require.Regexp(t, `^imported 3 rows`, out.String())
	o := p.outcome()
	require.EqualValues(t, 3, o.Rows)
	require.EqualValues(t, 1024, o.Bytes)

	out.Reset()
	p = newProgress(&out, "imported", 0, true)
	p.every = 0
	p.add(1, 1, 1)
	p.summary()
	require.Empty(t, out.String())
}

func TestADryRunDoesNotAdviseToSkipRows(t *testing.T) {
	for _, interrupted := range []error{nil, context.Canceled} {
		rows := rowfile.NewReader(strings.NewReader("key,value\na,1\n,2\n"),
			rowfile.Options{Format: rowfile.CSV, Plain: form.Text, Limit: 1 << 20})
		b := newBatcher(rows, func(context.Context, []rowfile.Row) error { return interrupted })
		b.dryRun = true
		err := b.run(t.Context())
		require.Error(t, err)
		require.NotContains(t, err.Error(), "--skip")
	}
}

func TestRepeatedAndExpiredRowsAreCounted(t *testing.T) {
	const text = "key,value,expires:rfc3339\na,1,\nb,2,2001-01-01T00:00:00Z\nc,3,\na,4,\n"
	opts := rowfile.Options{Format: rowfile.CSV, Plain: form.Text, Limit: 1 << 10, Expiring: true}
	written := ""
	b := newBatcher(rowfile.NewReader(strings.NewReader(text), opts), func(_ context.Context, rows []rowfile.Row) error {
		for _, row := range rows {
			written += string(row.Value)
		}
		return nil
	})
	require.NoError(t, b.run(t.Context()))
	require.Equal(t, "134", written)
	require.Equal(t, []string{
		"1 row had the key of an earlier row, and replaced its value", "left out 1 row whose TTL had ended",
	}, b.notes())
}
