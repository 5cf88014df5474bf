package raftstore

import (
	"context"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
)

const (
	// throttleBurst is the size of a burst, as a time at the throttle's rate. With a long burst, a store would
	// read a small region without a pause, and its clients would wait meanwhile.
	throttleBurst = 10 * time.Millisecond
	// fullRateCores is the CPU quota below which a rate shrinks in proportion to the quota. When background
	// work uses up the quota of a period, the kernel stops the whole process.
	fullRateCores = 2
	// leastBytesPerSec is the lowest rate to which a quota reduces a limit. At a lower rate, the operators of
	// queued snapshots could time out before the store has sent them.
	leastBytesPerSec = 10 << 20
)

// throttle limits the bytes per second of one kind of background work.
type throttle struct {
	ctx     context.Context // ends with the store
	limiter *rate.Limiter

	mu sync.Mutex
	// bytesPerSec is the configured rate, and cpuQuota is in cores. For both, 0 means no limit.
	bytesPerSec, cpuQuota float64
}

func newThrottle(ctx context.Context, bytesPerSec int64) *throttle {
	t := &throttle{ctx: ctx, limiter: rate.NewLimiter(0, paceStep)}
	t.limit(bytesPerSec)
	return t
}

// limit changes the rate; 0 means no limit. Work that is waiting soon continues at the new rate.
func (t *throttle) limit(bytesPerSec int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytesPerSec = float64(bytesPerSec)
	t.adjust()
}

func (t *throttle) setCPUQuota(cores float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cpuQuota = cores
	t.adjust()
}

// adjust gives the limiter its rate. The caller holds mu.
func (t *throttle) adjust() {
	perSec := t.bytesPerSec
	if perSec == 0 {
		t.limiter.SetLimit(rate.Inf)
		return
	}
	if t.cpuQuota > 0 {
		perSec = min(perSec, max(perSec*t.cpuQuota/fullRateCores, leastBytesPerSec))
	}
	t.limiter.SetLimit(rate.Limit(perSec))
	t.limiter.SetBurst(max(paceStep, int(perSec*throttleBurst.Seconds())))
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

// errUnwanted ends work that is no longer needed.
var errUnwanted = errors.New("the peer that needed it is gone")

// SetCPUQuota reports the number of cores to which a control group caps the store, or 0 without a cap. Below
// two cores, the store sends its snapshots more slowly. Comparisons keep their rate, because an administrator
// or a damaged replica may be waiting for the verdict.
func (s *Store) SetCPUQuota(cores float64) { s.snapshotThrottle.setCPUQuota(cores) }
