package sim

import (
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
)

// Some programs take timestamps from their own clock, which is ahead. T14: if a store accepted such a
// timestamp, it would choose commit timestamps above it, and later readers would miss the commits.

// A wrong clock is ahead of every timestamp that a store may accept, even if the store has not heard from the
// schedulers for minutes.
const minLead, maxLead = 5 * time.Minute, 10 * time.Hour

// fromFuture sends a request with a timestamp that no scheduler has issued. A store must reject it.
func (x *transaction) fromFuture(key string) {
	lead := time.Duration((&draft{rng: x.cl.rng}).amount(float64(minLead), float64(maxLead)))
	ts := x.cl.c.newestNamed() + uint64(lead.Milliseconds())<<18
	ask := pick(x.cl.rng,
		func(ctx *kvrpcpb.Context) proto.Message {
			return &kvrpcpb.GetRequest{Context: ctx, Key: []byte(key), Version: ts}
		},
		func(ctx *kvrpcpb.Context) proto.Message {
			return &kvrpcpb.ScanLockRequest{
				Context: ctx, StartKey: []byte(key), EndKey: x.cl.keys.end, Limit: 1, MaxVersion: ts,
			}
		},
		func(ctx *kvrpcpb.Context) proto.Message {
			return &kvrpcpb.CheckTxnStatusRequest{
				Context: ctx, PrimaryKey: []byte(key), LockTs: x.at, CallerStartTs: ts, CurrentTs: x.at,
			}
		})
	answer, _, _ := x.send(keyRequest{name: "request from the future", keys: []string{key}, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, _ [][]byte,
	) proto.Message {
		return ask(ctx)
	}})
	if answer != nil && !strings.Contains(answer.String(), "is from the future") && ts > x.cl.c.newestNamed() {
		x.cl.c.violate("client %d: a store believes the timestamp %s, and the schedulers are at %s: %s", x.cl.id, stamp(ts),
			stamp(x.cl.c.newestNamed()), answer)
	}
}

// maxBelieved is how far a store may accept timestamps above the schedulers' last answer. Answers are up to a
// second late, and a fresh timestamp is up to 100 ms newer than all that a store knows.
const maxBelieved = time.Second + 100*time.Millisecond

// hearsTime processes a timestamp that the schedulers have just sent. From then on the store must not accept
// a timestamp that is clearly above it, however far the schedulers' clock was ahead before.
func (s *store) hearsTime(ts uint64) {
	now := func() time.Duration { return time.Duration(s.p.Monotonic()) }
	s.front.clock.Hear(ts, now())
	if wrong := ts + uint64(maxBelieved.Milliseconds()+2)<<18; ts > 0 && !s.front.clock.MustVerify(wrong, now) {
		s.c.violate("store %d believes the timestamp %s, and the schedulers are at %s", s.id, stamp(wrong), stamp(ts))
	}
}

// newestNamed returns the newest timestamp that a scheduler has issued, or sent to a store.
func (c *Cluster) newestNamed() uint64 {
	newest := c.sched.grants.granted.stamp
	for _, s := range c.stores {
		newest = max(newest, s.cluster.Timestamp)
	}
	return newest
}
