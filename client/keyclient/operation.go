package keyclient

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
)

// operation sends requests until they have answers, a final error, or no time left.
type operation struct {
	*Client
	ctx context.Context
	// stale lets any replica answer. passed are the transactions whose locks a read ignores.
	stale  bool
	passed []uint64
	// option has options of package atomicpb, or is 0.
	option uint64
	// paused, unless nil, is set at each pause.
	paused *atomic.Bool
	// once is set if a request must not be sent again after it may have been received: the error is errLost.
	// lost is set once that has happened to a request of any operation.
	once, lost bool
	// rawBatch is set for a batch of raw writes (raw_batch.go), and written once it may have changed a key.
	rawBatch, written bool

	// failures counts the attempts in a row at which the same request has had no answer, or a store was
	// overloaded. why is the reason of the last failure.
	failures int
	why      error
	// redirected is set if the last failure was only a redirect to the leader. If the leader then does not
	// answer, that replaces why, because it explains more.
	redirected bool
	// backOff is set if a failure since the last retry had another reason than a missing leader.
	backOff bool
}

func (c *Client) begin(ctx context.Context) operation { return operation{Client: c, ctx: ctx} }

// errLost means that a request has had no answer, and may be executed now or later.
var errLost = errors.NewNoStackError("the request has had no answer")

const (
	// The pauses between attempts double from firstPause up to longestPause. The first freeRetries attempts
	// follow at once: most of them go to a leader or a region that the previous answer has named.
	firstPause, longestPause = 2 * time.Millisecond, 250 * time.Millisecond
	freeRetries              = 2
	// While a region only lacks a leader, the pauses of the first electionRetries attempts are at most
	// electionPause. These attempts outlast an election, after which a request may need three more to find the
	// winner. With the longest pauses, that alone would take half as long as the election.
	electionRetries, electionPause = 96, 32 * time.Millisecond
	// fullRetries is the number of attempts at full disks. If only a minority of a region's stores is full,
	// another store takes over as its leader, and handoverRetries allow several seconds for that.
	fullRetries, handoverRetries = 6, 40
)

// pause waits before the n-th retry. It returns an error if no time remains.
func (o *operation) pause(n int) error { return o.pauseAtMost(n, longestPause) }

func (o *operation) pauseAtMost(n int, longest time.Duration) error {
	alive := o.ctx.Err() == nil
	if alive && n > 0 {
		if o.paused != nil {
			o.paused.Store(true)
		}
		alive = o.env.Pause(o.ctx, min(firstPause<<min(n-1, 16), longest))
	}
	if alive {
		return nil
	}
	return o.timeout()
}

// retry waits after a round in which a request has failed.
func (o *operation) retry() error {
	longest := longestPause
	if o.awaitsElection() {
		longest = electionPause
	}
	o.failures, o.backOff = o.failures+1, false
	return o.pauseAtMost(o.failures-freeRetries, longest)
}

// awaitsElection reports whether the next pause is a short one.
func (o *operation) awaitsElection() bool { return !o.backOff && o.failures < electionRetries }

// succeeded ends a series of failures. A later timeout must not name their reason: a request that hangs at
// the leader would be reported as "not leader". The lock for which the operation waits remains a reason.
func (o *operation) succeeded() {
	if o.failures > 0 && errcode.Of(o.why) != errcode.Conflict {
		o.why = nil
	}
	o.failures, o.redirected = 0, false
}

// timeout returns the error at the end of the context, with the last reason of a failure.
func (o *operation) timeout() error {
	cause := context.Cause(o.ctx)
	why := cmp.Or(o.why, cause)
	text := "the cluster has not answered in time (%v): try again; `shoal ctl health` shows its state"
	if _, refused := why.(*errcode.Error); refused {
		text = "the stores have refused the request until its time limit (%v): try again; `shoal ctl health` shows their state"
	}
	if e, _ := why.(*errcode.Error); e != nil && e.Code == errcode.Conflict {
		return &errcode.Error{Code: e.Code, Text: e.Text, Key: e.Key, Cause: cause}
	}
	return &errcode.Error{Code: errcode.Of(why), Text: fmt.Sprintf(text, why), Cause: cause}
}

// route looks up a region until the scheduler names one.
func (o *operation) route(locate func() (*route, error)) (*route, error) {
	for {
		r, err := locate()
		if err == nil || errcode.Of(err) != errcode.Unavailable {
			return r, err
		}
		if o.ctx.Err() == nil || o.why == nil {
			o.why = errors.New(err.Error())
		}
		o.backOff = true
		if err := o.retry(); err != nil {
			return nil, err
		}
	}
}

func (o *operation) routeOf(key []byte) (*route, error) {
	return o.route(func() (*route, error) { return o.locate(o.ctx, key) })
}

// target returns the Context of the next request to a region. The caller must not change it.
func (o *operation) target(r *route) *kvrpcpb.Context {
	to, origin := &r.contexts[r.leader.Load()], OriginOf(o.ctx)
	if !o.stale && o.option == 0 && len(o.passed) == 0 && origin.IsZero() {
		return to
	}
	if o.stale && o.failures == 0 {
		to = &r.contexts[int(o.nextReplica.Add(1))%len(r.contexts)]
	} else if o.stale {
		to = &r.contexts[(int(r.leader.Load())+o.failures-1)%len(r.contexts)]
	}
	special := *to
	special.StaleRead, special.ResolvedLocks, special.RequestSource = o.stale, o.passed, origin.Source
	special.TxnSource, special.ResourceGroupTag, special.TraceId = o.option, origin.Tag, origin.TraceID
	return &special
}

// send sends one request to the region that locate returns, and returns the answered call.
func (o *operation) send(locate func() (*route, error), build func(*route, *kvrpcpb.Context) Request) (*Call, error) {
	calls := make([]Call, 1)
	for {
		r, err := o.route(locate)
		if err != nil {
			return nil, err
		}
		calls[0] = o.newCall(r, build(r, o.target(r)))
		if calls[0].Request == nil {
			return nil, errManyRegions
		}
		o.env.Exchange(o.ctx, calls)
		answered, err := o.check(r, &calls[0])
		if answered {
			o.succeeded()
			return &calls[0], nil
		}
		if err == nil {
			err = o.retry()
		}
		if err != nil {
			return nil, err
		}
	}
}

// errManyRegions is the error of send if build returns nil, because the region lacks some of its keys.
var errManyRegions = errors.NewNoStackError("the keys are in several regions")

// sendTo is send for a request about one key.
func (o *operation) sendTo(key []byte, build func(*kvrpcpb.Context) Request) (*Call, error) {
	return o.send(func() (*route, error) { return o.locate(o.ctx, key) },
		func(_ *route, to *kvrpcpb.Context) Request { return build(to) })
}

// check reports whether a call has an answer. Otherwise it corrects the cache, and returns an error unless
// the request must be sent again.
func (o *operation) check(r *route, call *Call) (answered bool, err error) {
	peer, lost := call.Request.GetContext().Peer, !call.Unsent
	if call.Response != nil {
		refusal := call.Response.GetRegionError()
		if refusal == nil {
			return true, nil
		}
		lost = refusal.StaleCommand != nil // the only refusal that does not claim that nothing has happened
		o.backOff = o.backOff || refusal.NotLeader == nil
		err = o.refused(r, peer.StoreId, refusal, call.Code)
	} else {
		if o.ctx.Err() == nil || o.why == nil || o.redirected {
			o.why, o.redirected = errors.Errorf("store %d: %v", peer.StoreId, call.Err), false
		}
		if call.Unsent && errcode.Of(call.Err) != errcode.Unavailable {
			return false, call.Err
		}
		o.tryNextPeer(r, peer.StoreId)
	}
	o.lost = o.lost || lost
	if lost && o.once {
		return false, errLost
	}
	return false, err
}

// tryNextPeer reacts to a store that does not answer, or knows no leader. Any other peer can name the leader.
func (o *operation) tryNextPeer(r *route, store uint64) {
	if o.ctx.Err() != nil { // the store may be fine
		return
	}
	if !o.stale {
		failed := r.indexOn(store)
		r.leader.CompareAndSwap(int32(failed), int32((failed+1)%len(r.contexts)))
	}
	o.doubtAfterRound(r)
}

// doubtAfterRound marks a route as doubted once every peer could have been tried, so that the scheduler is
// asked again. It does not do so after each failure: the scheduler's answer may be outdated, and would always
// replace the leader that a store has just named. Between short pauses, only every eighth round asks the
// scheduler, which all waiting callers would otherwise flood.
func (o *operation) doubtAfterRound(r *route) {
	n := len(r.contexts)
	attempts := n + 1
	if o.awaitsElection() {
		attempts *= 8
	}
	if o.failures%attempts == n {
		r.doubted.Store(true)
	}
}

// ErrDisksFull distinguishes full disks, which a flush may relieve in seconds, from a full keyspace.
var ErrDisksFull = errcode.Errorf(errcode.Full, "the stores have no space for more data: delete keys, or add a store")

// refused handles a region error of a store. It returns an error if the refusal is final.
func (o *operation) refused(r *route, store uint64, e *errorpb.Error, code errcode.Code) error {
	text := e.Message
	if text == "" {
		text = e.String()
	}
	if e.RaftEntryTooLarge != nil { // stores use it for every final error of a response without a text
		return &errcode.Error{Code: cmp.Or(codeOf(code, text), errcode.TooLarge), Text: text}
	}
	if e.ProposalInMergingMode != nil { // stores use it for every overload
		code = codeOf(code, text)
	}
	o.why, o.redirected = &errcode.Error{Code: code, Text: text}, e.NotLeader.GetLeader() != nil
	switch leader := e.NotLeader.GetLeader(); {
	case leader != nil && r.indexOn(leader.StoreId) >= 0:
		r.leader.Store(int32(r.indexOn(leader.StoreId)))
		o.doubtAfterRound(r)
	case e.NotLeader != nil && leader == nil, e.DataIsNotReady != nil, e.RegionNotInitialized != nil:
		o.tryNextPeer(r, store)
	case e.EpochNotMatch != nil:
		o.reshape(r, store, e.EpochNotMatch)
	case e.DiskFull != nil:
		if 2*len(e.DiskFull.StoreId) < len(r.contexts) && o.failures < handoverRetries {
			o.why = &errcode.Error{Code: errcode.Unavailable, Text: text}
		} else if o.why = ErrDisksFull; o.failures >= fullRetries && !o.rawBatch {
			return ErrDisksFull
		}
	case e.NotLeader != nil, e.RegionNotFound != nil, e.KeyNotInRegion != nil,
		e.StoreNotMatch != nil, e.MismatchPeerId != nil:
		o.tryNextPeer(r, store)
		if o.failures < len(r.contexts) {
			r.doubted.Store(true)
		}
	}
	return nil
}

// reshape replaces a route by the regions that a store has reported, unless that store is behind.
func (o *operation) reshape(r *route, store uint64, now *errorpb.EpochNotMatch) {
	r.doubted.Store(true)
	for _, meta := range now.CurrentRegions {
		if meta.Id != r.meta.Id || !region.IsEpochStale(meta.RegionEpoch, r.meta.RegionEpoch) {
			_, _ = o.learn(meta, store) // the scheduler is asked about the keys that remain doubted
		}
	}
}

// codeOf returns the code of a store's error. The answer to a single call has none.
func codeOf(sent errcode.Code, text string) errcode.Code {
	if sent != errcode.Unavailable {
		return sent
	}
	return errcode.OfText(text)
}

// failure returns the error for a final text in a call's response.
func (c *Call) failure(text string) error {
	code := codeOf(c.Code, text)
	if code == errcode.KeyMode && c.Request.GetContext().GetApiVersion() != keyspace.V2 {
		return reservedKeyError(text)
	}
	return &errcode.Error{Code: code, Text: text}
}

// keyFailure is failure for a key error that the caller cannot handle. It returns nil for nil.
func (c *Call) keyFailure(e *kvrpcpb.KeyError) error {
	switch {
	case e == nil:
		return nil
	case e.Abort != "":
		return c.failure(e.Abort)
	}
	return errcode.Errorf(errcode.Unavailable, "a store has answered %v", e)
}

// span is a key or a range for which a request must be sent.
type span struct {
	// Range has only a Start unless isRange is set.
	keyrange.Range
	isRange bool
	// index identifies the span for the caller, and size is the size of its value.
	index, size int
	// failures counts the requests in a row for this span that have had no answer. Only sendAll uses it.
	failures int
}

func keySpans(keys [][]byte) []span {
	spans := make([]span, len(keys))
	for i, key := range keys {
		spans[i] = span{Range: keyrange.Range{Start: key}, index: i}
	}
	return spans
}

func keysOf(spans []span) [][]byte {
	keys := make([][]byte, len(spans))
	for i := range spans {
		keys[i] = spans[i].Start
	}
	return keys
}

const (
	// A request has at most batchSpans spans, and ends after batchBytes of keys and values. A round has at most
	// roundCalls requests.
	batchSpans, batchBytes = 1024, 256 << 10
	roundCalls             = 32
)

// batch is the part of an operation's spans that one request carries.
type batch struct {
	route *route
	spans []span
}

// sendAll sends requests for spans to all their regions, in rounds of parallel requests. answered handles an
// answer, and returns the spans that need another request; it must pause before it does so repeatedly.
func (o *operation) sendAll(todo []span, build func([]span, *kvrpcpb.Context) Request,
	answered func([]span, *Call) (again []span, err error),
) error {
	for len(todo) > 0 {
		slices.SortStableFunc(todo, func(a, b span) int { return bytes.Compare(a.Start, b.Start) })
		batches, rest, err := o.divide(todo)
		if err != nil {
			return err
		}
		calls := make([]Call, len(batches))
		for i, b := range batches {
			calls[i] = o.newCall(b.route, build(b.spans, o.target(b.route)))
		}
		o.env.Exchange(o.ctx, calls)
		o.written = o.written || o.rawBatch && slices.ContainsFunc(calls, mayHaveWritten)
		worst, overloaded := 0, slices.ContainsFunc(calls, isOverload)
		for i, b := range batches {
			again := b.spans
			ok, err := o.check(b.route, &calls[i])
			worst = max(worst, b.countFailures(ok))
			if ok {
				again, err = answered(b.spans, &calls[i])
			}
			if o.rawBatch && len(b.spans) > 1 && errcode.Of(err) == errcode.TooLarge {
				again, err = b.halved(), nil
			}
			if err != nil {
				return err
			}
			rest = append(rest, again...)
		}
		if todo = rest; worst == 0 {
			o.succeeded()
			continue
		}
		// After a store has died, each round meets further routes that still name it. These requests succeed at
		// the next peer, so only a span that keeps failing may lengthen the pause. An overload is different,
		// because it refuses other spans in each round.
		if !overloaded {
			o.failures = worst - 1
		}
		if err := o.retry(); err != nil {
			return err
		}
	}
	return nil
}

// isOverload reports whether the store has answered with a region error that it also uses for overload and
// rate limits.
func isOverload(call Call) bool {
	if call.Response == nil {
		return false
	}
	e := call.Response.GetRegionError()
	return e.GetProposalInMergingMode() != nil || e.GetReadIndexNotReady() != nil || e.GetServerIsBusy() != nil
}

// countFailures records the result of a batch's request, and returns the most failures of one of its spans.
func (b batch) countFailures(answered bool) (most int) {
	for i := range b.spans {
		s := &b.spans[i]
		if s.failures++; answered {
			s.failures = 0
		}
		most = max(most, s.failures)
	}
	return most
}

// divide returns the batches of a round for sorted spans, and the spans that remain. It cuts ranges at the
// boundaries of regions.
func (o *operation) divide(todo []span) (batches []batch, rest []span, err error) {
	for len(todo) > 0 && len(batches) < roundCalls {
		r, err := o.routeOf(todo[0].Start)
		if err != nil {
			return nil, nil, err
		}
		n, size := 0, 0
		for ; n < min(len(todo), batchSpans) && r.Contains(todo[n].Start); n++ {
			s := &todo[n]
			if size += len(s.Start) + len(s.End) + s.size; size > batchBytes && n > 0 {
				break
			}
			if s.isRange && !r.covers(s.Range) {
				rest = append(rest, span{Range: keyrange.Range{Start: r.End, End: s.End}, isRange: true})
				s.End = r.End
			}
		}
		batches, todo = append(batches, batch{r, todo[:n:n]}), todo[n:]
	}
	return batches, append(rest, todo...), nil
}

// covers reports whether a range lies within the region.
func (r *route) covers(in keyrange.Range) bool {
	return r.Contains(in.Start) && (len(r.End) == 0 || len(in.End) > 0 && bytes.Compare(in.End, r.End) <= 0)
}
