package sim

import (
	"strings"
	"time"

	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/sim/isolation"
)

// Some programs take timestamps from their own clock, which is ahead. A store rejects a timestamp that is far
// ahead (T14), and accepts one that is a little ahead. Neither may harm another client (T29).

const (
	// The lead of a wrong clock is drawn on a logarithmic scale, so that many leads are just inside what stores
	// tolerate.
	minLead, maxLead = time.Millisecond, 10 * time.Hour
	// rejectedLead is ahead of every timestamp that a store may accept, even if the store has not heard from the
	// schedulers for minutes.
	rejectedLead = 5 * time.Minute
)

// wrongClock returns a timestamp that no scheduler has issued, and how far it is ahead. Its logical part is
// one that no scheduler reaches, so it identifies its transaction.
func (t *thread) wrongClock(most time.Duration) (ts uint64, lead time.Duration) {
	lead = time.Duration((&draft{rng: t.cl.rng}).amount(float64(minLead), float64(most)))
	t.cl.values++
	logical := 1<<17 | int64(t.cl.id&15)<<13 | int64(t.cl.values)<<1&(1<<13-1)
	return timestamp.Compose(timestamp.Physical(t.cl.c.newestNamed())+lead.Milliseconds(), logical), lead
}

// writeFromFuture commits a value in one phase, in a transaction that begins by a clock that is a little
// ahead. Its record is newer than the timestamps of others for a while, and they must still not overwrite it
// unseen.
func (t *thread) writeFromFuture(key string) {
	start, _ := t.wrongClock(time.Second)
	record, value := t.cl.c.txns.history.Begin(t.cl.id), t.cl.value()
	t.cl.c.txns.ahead[start] = true
	record.Started(start)
	record.Ahead()
	record.Writes([]isolation.Write{{Key: key, Value: value, Since: start}})
	answer, _, _ := t.send(keyRequest{name: "commit from the future", keys: []string{key}, build: func(
		ctx *kvrpcpb.Context, _ *metapb.Region, in [][]byte,
	) proto.Message {
		return &kvrpcpb.PrewriteRequest{
			Context: ctx, Mutations: []*kvrpcpb.Mutation{{Key: in[0], Value: []byte(value)}}, PrimaryLock: in[0],
			StartVersion: start, TryOnePc: true,
		}
	}})
	if resp, _ := answer.(*kvrpcpb.PrewriteResponse); resp.GetOnePcCommitTs() > 0 {
		record.Committed(resp.OnePcCommitTs)
	}
}

// checkIssued checks the commit timestamp of a record that a store writes (T29).
func (x *transactions) checkIssued(v version) {
	if issued := x.c.newestNamed(); v.ts > issued+1 && !x.ahead[v.start] {
		x.c.violate("%s is committed at %s, and the schedulers are at %s: later readers miss it", v.key, stamp(v.ts),
			stamp(issued))
	}
}

// fromFuture reads with a timestamp that no scheduler has issued.
func (x *transaction) fromFuture(key string) {
	ts, lead := x.wrongClock(maxLead)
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
	believed := answer != nil && !strings.Contains(answer.String(), "is from the future")
	if believed && lead >= rejectedLead && ts > x.cl.c.newestNamed() {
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
	if wrong := ts + timestamp.Span(maxBelieved+2*time.Millisecond); ts > 0 && !s.front.clock.MustVerify(wrong, now) {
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
