package raftstore

import (
	"context"

	"github.com/pingcap/errors"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

// throttle limits the bytes per second of one kind of background work.
type throttle struct {
	ctx     context.Context // ends with the store
	limiter *rate.Limiter
}

// paceStep is the number of bytes after which a reader of a region calls its pace again.
const paceStep = 64 << 10

// throttleBurst is the number of bytes that may pass at once.
const throttleBurst = 4 << 20

func newThrottle(ctx context.Context, bytesPerSec int64) throttle {
	t := throttle{ctx: ctx, limiter: rate.NewLimiter(0, throttleBurst)}
	t.limit(bytesPerSec)
	return t
}

// limit changes the rate; 0 means no limit. Work that is waiting soon continues at the new rate.
func (t throttle) limit(bytesPerSec int64) {
	if bytesPerSec == 0 {
		t.limiter.SetLimit(rate.Inf)
	} else {
		t.limiter.SetLimit(rate.Limit(bytesPerSec))
	}
}

// pace lets work continue at the throttle's rate, as long as wanted returns true and the store runs.
func (t throttle) pace(wanted func() bool) snapfile.Pace {
	return func(n int) error {
		if !wanted() {
			return errUnwanted
		}
		for n > 0 {
			part := min(n, throttleBurst)
			if err := t.limiter.WaitN(t.ctx, part); err != nil {
				return errors.Trace(err)
			}
			n -= part
		}
		return nil
	}
}

// withRests adds rests to a pace, for the time in which Options.Paced asks for them.
func (s *Store) withRests(pace snapfile.Pace) snapfile.Pace {
	var pacer wait.Pacer
	return func(n int) error {
		if s.opts.Paced != nil && s.opts.Paced() {
			pacer.Step()
		}
		return pace(n)
	}
}

// errUnwanted ends work that is no longer needed.
var errUnwanted = errors.New("the peer that needed it is gone")
