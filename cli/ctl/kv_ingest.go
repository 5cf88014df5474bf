package ctl

import (
	"bytes"
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"time"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/bulk"
)

// loadOnFullDisks is how long a load waits for room. A small disk may be full for some seconds while it
// flushes.
const loadOnFullDisks = 15 * time.Second

// load writes the rows of an import as tables (package bulk). The default of --timeout is for small requests,
// so only a timeout that the user has chosen limits the load of a region's rows.
func (i *imports) load(ctx context.Context, b *batcher, chosen bool, waiting func(error)) error {
	opts := bulk.Options{Txn: b.limits.txn, Keyspace: i.keyspace, Progress: b.done, Waiting: waiting}
	if chosen {
		opts.RetryTimeout = i.timeout
	} else {
		opts.FullDiskTimeout = loadOnFullDisks
	}
	cluster, err := i.reach()
	if err != nil {
		return err
	}
	defer i.connection.close() // a shell's next command must look up the keyspace again: it may have been recreated
	loader, err := bulk.Open(ctx, cluster, opts)
	if err != nil {
		return err
	}
	rows := sortedRows{nextBatch: b.readAhead()}
	done, err := loader.Load(ctx, func() (bulk.Row, error) { return rows.next(ctx) })
	if err == nil {
		return b.checkSkip(rows.batch.rowsSoFar())
	}
	b.written = b.skip + done.Before
	again := "run again"
	if stderrors.Is(err, rowfile.ErrExpires) {
		again = "run again without --ingest"
	} else if stderrors.As(err, new(*rowfile.RowError)) {
		again = "mend the file and run again"
	}
	if b.written > 0 {
		again += fmt.Sprintf(", with --skip %d to go on from there", b.written)
	}
	return fmt.Errorf("%w; %s, and later ones may be: %s", err, b.progress(), again)
}

// sortedRows returns the rows of a batcher that checks their order. Of several rows with the same key it
// returns the last.
type sortedRows struct {
	nextBatch func(context.Context) (batch, error)
	// batch has the rows that follow those already taken.
	batch batch
	held  *bulk.Row // not yet returned, because the next row may have the same key
}

func (s *sortedRows) next(ctx context.Context) (_ bulk.Row, err error) {
	for all := &s.batch; len(all.rows) > 0 || all.end == nil; {
		if len(all.rows) == 0 {
			if *all, err = s.nextBatch(ctx); err != nil {
				return bulk.Row{}, err
			}
			continue
		}
		row, before := all.rows[0], s.held
		all.rows, all.before = all.rows[1:], all.before+1
		s.held = &bulk.Row{Key: row.Key, Value: row.Value}
		if before != nil && !bytes.Equal(row.Key, before.Key) {
			return *before, nil
		}
	}
	if s.batch.end == io.EOF && s.held != nil {
		last := *s.held
		s.held = nil
		return last, nil
	}
	return bulk.Row{}, s.batch.end
}
