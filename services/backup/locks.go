package backup

import (
	"context"
	stderrors "errors"
	"net/http"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/gc"
)

// A backup of transactions reads at one timestamp. Stores send only commit records, so the backup first
// searches all regions for locks of transactions that began at or before that timestamp. Like any read, the
// search makes the stores choose later commit timestamps. So for each lock that it finds there are two cases:
// the transaction has committed at or before the timestamp, and its locks become commit records before
// anything is read; or it can only commit later.

// settle returns when the data at a timestamp can no longer change, and all transactions that committed at or
// before it have their commit records. It looks at the keys in a range; they are not in memcomparable form.
func (c *Cluster) settle(ctx context.Context, keys keyrange.Range, at uint64) error {
	for {
		now, err := c.timestamp(ctx)
		if err != nil {
			return err
		}
		sweep, undecided := gc.NewReaderSweep(at, now, keys.Start, keys.End), false
		if err := c.runSweep(ctx, sweep); err != nil {
			return err
		}
		if keys.Start, keys.End, undecided = sweep.Undecided(); !undecided {
			return nil
		}
		if !wait.Sleep(ctx, lockPause) {
			return ctx.Err()
		}
	}
}

func (c *Cluster) runSweep(ctx context.Context, sweep *gc.Sweep) error {
	for sweep.Next() != nil {
		step, cancel := context.WithTimeout(ctx, retryTimeout)
		err := c.client.Keys().Advance(step, sweep)
		cancel()
		if err != nil {
			return errors.Annotate(err, "the locks of transactions cannot be resolved")
		}
	}
	return nil
}

// lockPause is the pause before the locks of undecided transactions are read again.
const lockPause = 50 * time.Millisecond

// endHold removes a barrier.
func (c *Cluster) endHold(ctx context.Context, name string) error {
	return insist(ctx, func() error { return barrier.Set(ctx, c.scheduler, name, 0, 0) })
}

// insist repeats an idempotent request to the scheduler, so that an election does not fail it.
func insist(ctx context.Context, request func() error) error {
	pauses := wait.Backoff{First: firstPause, Longest: longestPause}
	for began := time.Now(); ; {
		err := request()
		refused, answered := stderrors.AsType[*pdapi.Error](err)
		if err == nil || answered && refused.Code < http.StatusInternalServerError || time.Since(began) > retryTimeout {
			return err
		}
		if !pauses.Sleep(ctx) {
			return ctx.Err()
		}
	}
}
