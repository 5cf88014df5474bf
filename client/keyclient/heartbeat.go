package keyclient

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
)

// Other clients roll a transaction back once the TTL of its primary lock has ended. No fixed TTL suits every
// commit: 8 MiB take twenty seconds on a link of 3 Mbit/s. So a commit extends its TTL while it works.
//
// A commit sends no heartbeats while it waits for another transaction's lock, or for a region that refuses
// requests. Its locks would otherwise block healthy keys for as long as that lasts, and a pessimistic
// transaction of TiKV's clients that waits for one of them could form a cycle that nothing ends.

const (
	// A lock lives for baseTTL after its last heartbeat, and longer for each MiB that is written and each row
	// that is validated.
	baseTTL, ttlPerMiB, ttlPerRow = 3 * time.Second, time.Second, 10 * time.Microsecond
	// slowTTL is added for a transaction that begins again, because a slow cluster may have let its locks
	// expire.
	slowTTL = 3 * time.Second
	// slowFor is how long a client remembers a slowPrewrite.
	slowFor        = time.Minute
	heartbeatEvery = time.Second
)

// ttl returns the TTL of a lock in milliseconds, which counts from the transaction's start.
func (x *committer) ttl(size int) uint64 {
	ttl := x.env.Now() - x.began + baseTTL + time.Duration(size>>20)*ttlPerMiB + time.Duration(x.Rows)*ttlPerRow
	if x.Repeated {
		ttl += slowTTL + x.slowest()
	}
	return uint64(ttl.Milliseconds())
}

// slowPrewrite is the longest time that the first prewrite of a commit has recently taken. No heartbeat can
// help such a request: its locks do not exist while it travels, and may have expired when they arrive. So the
// transactions that begin again add its time to their TTL.
type slowPrewrite struct{ took, until time.Duration }

// noteFirstPrewrite records the time from a request to its answer, if that was long. Earlier requests that a
// region has refused do not count: an outage is no sign of a slow link.
func (x *committer) noteFirstPrewrite(sent time.Duration) {
	if now := x.env.Now(); now-sent > max(heartbeatEvery, x.slowest()) {
		x.slow.Store(&slowPrewrite{took: now - sent, until: now + slowFor})
	}
}

// slowest returns the time of the slowPrewrite, or 0 if there is none.
func (c *Client) slowest() time.Duration {
	if slow := c.slow.Load(); slow != nil && c.env.Now() < slow.until {
		return slow.took
	}
	return 0
}

// startHeartbeats extends the TTL of the primary lock until stop is called.
func (x *committer) startHeartbeats() (stop func()) {
	x.paused = new(atomic.Bool)
	return x.env.Every(x.ctx, heartbeatEvery, func(ctx context.Context) {
		if paused := x.paused.Swap(false); !paused {
			x.heartbeat(ctx)
		}
	})
}

// heartbeat extends the TTL once. It ignores errors: the lock may not exist yet, and the commit itself finds
// out whether it has expired.
func (x *committer) heartbeat(ctx context.Context) {
	o, size := x.Client.begin(ctx), x.size()
	_, _ = o.sendTo(x.primary(), func(to *kvrpcpb.Context) Request {
		return &kvrpcpb.TxnHeartBeatRequest{
			Context: to, PrimaryLock: x.primary(), StartVersion: x.Start, AdviseLockTtl: x.ttl(size),
		}
	})
}
