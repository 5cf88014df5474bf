package watch

import (
	"context"
	stderrors "errors"
	"fmt"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/wait"
)

// Follow keeps a copy of keys: it calls apply with their present values, and then with whole transactions in
// the order of their commits, until ctx ends or apply returns an error. It never returns nil.
//
// For each batch, apply forgets the keys of the ranges in Reset, and then applies Changes. After a batch
// whose Resolved is not 0, the copy equals a snapshot at this timestamp. Present values have no timestamps,
// and their batches have Resolved 0 until they are complete.
//
// With Options.From, the program has a copy as of this timestamp, and Follow begins with the changes. If
// changes are missing, because gc has deleted them or because of a Gap, Follow begins again with a Reset. It
// also does so if the changes that it must sort exceed Options.Memory, as after a long pause: stores send
// past changes in the order of their keys, so another attempt from the same timestamp would fail again. It
// returns a *LimitError only if they exceed the limit before Resolved has passed the present values.
// Raw keys have no transactions: their batches are those of Watcher.Next.
func Follow(ctx context.Context, schedulers []string, o Options, apply func(Batch) error) error {
	o.Sorted = true
	for {
		w, err := Open(ctx, schedulers, o)
		var applied error
		advanced := false
		if err == nil {
			err = w.follow(ctx, func(b Batch) error {
				advanced = advanced || b.Resolved > w.options.From
				applied = apply(b)
				return applied
			})
			_ = w.Close() // it always succeeds
			// The schedulers that the caller has named may all have been replaced since.
			schedulers, o.ClusterID = w.cluster.Addresses(), w.cluster.ID()
		}
		var old *TooOldError
		var limit *LimitError
		switch {
		case applied != nil:
			return err
		case stderrors.As(err, &limit) && (o.From > 0 || advanced):
			w.options.Warn(fmt.Sprintf("the changes that wait to be sorted need more than %d bytes: all values are read again",
				limit.Limit))
		case !stderrors.Is(err, errGap) && !stderrors.As(err, &old):
			return err
		}
		o.From = 0
		if !wait.Sleep(ctx, followAgain) {
			return ctx.Err()
		}
	}
}

// followAgain is the pause before Follow reads the present values again. A bulk load causes many gaps.
const followAgain = time.Second

var errGap = errors.NewNoStackError("keys have changed without an event")

func (w *Watcher) follow(ctx context.Context, apply func(Batch) error) error {
	w.mu.Lock()
	w.unsure = !w.from && !w.begun && !w.empty // also with Options.Txn: present depends on what the cluster holds
	w.mu.Unlock()
	for first := true; ; first = false {
		b, err := w.Next(ctx)
		if err != nil {
			return err
		}
		if len(b.Gaps) > 0 {
			return errGap
		}
		w.mu.Lock()
		raw := w.raw
		w.mu.Unlock()
		if first && !raw && !w.from {
			if err := w.present(ctx, b.Resolved, apply); err != nil {
				return err
			}
		}
		if err := apply(b); err != nil {
			return err
		}
	}
}
