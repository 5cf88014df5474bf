package raftstore

import (
	"context"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// throttleBurst is the size of a burst, as a time at the throttle's rate. With a long burst, a store would
// read a small region without a pause, and its clients would wait meanwhile.
const throttleBurst = 10 * time.Millisecond

// throttle limits the bytes per second of one kind of background work.
type throttle struct {
	ctx     context.Context // ends with the store
	limiter *rate.Limiter
}

func newThrottle(ctx context.Context, bytesPerSec int64) *throttle {
	t := &throttle{ctx: ctx, limiter: rate.NewLimiter(0, paceStep)}
	t.limit(bytesPerSec)
	return t
}

// limit changes the rate; 0 means no limit. Work that is waiting soon continues at the new rate.
func (t *throttle) limit(bytesPerSec int64) {
	if bytesPerSec == 0 {
		t.limiter.SetLimit(rate.Inf)
		return
	}
	t.limiter.SetLimit(rate.Limit(bytesPerSec))
	t.limiter.SetBurst(max(paceStep, int(float64(bytesPerSec)*throttleBurst.Seconds())))
}

// pace lets work continue at the throttle's rate, as long as wanted returns true and the store runs.
func (t *throttle) pace(wanted func() bool) snapfile.Pace {
	return func(n int) error {
		if !wanted() {
			return errUnwanted
		}
		for n > 0 {
			part := min(n, paceStep) // no burst is smaller
			if err := t.limiter.WaitN(t.ctx, part); err != nil {
				return errors.Trace(err)
			}
			n -= part
		}
		return nil
	}
}

// unlimited is the pace of urgent work, which continues as long as the store runs.
func (t *throttle) unlimited(int) error { return errors.Trace(t.ctx.Err()) }

// errUnwanted ends work that is no longer needed.
var errUnwanted = errors.New("the peer that needed it is gone")
