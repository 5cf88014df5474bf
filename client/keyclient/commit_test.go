package keyclient

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

// scripted is a cluster with three regions, which meet at m and at zz. The simulator tests the client with
// real stores, but seldom draws the schedules of these tests.
type scripted struct {
	Env
	ts uint64
	// answer returns the response to a request; nil loses it. sent describes the requests.
	answer func(Request) Response
	sent   []string
	// rounds is the number of calls of Exchange, and waited that of rounds and timestamps before Background.
	rounds, waited int
	// code accompanies each response.
	code errcode.Code
	// now is the time, and every is the work of the last call of Every, until it is stopped.
	now   time.Duration
	every func(context.Context)
}

const firstTS = 10

func newScripted(answer func(Request) Response) (*Client, *scripted) {
	e := &scripted{ts: firstTS, now: time.Second, answer: answer}
	return New(e, Config{}), e
}

func (e *scripted) Timestamp(context.Context) (uint64, error)     { e.ts++; return e.ts, nil }
func (e *scripted) Now() time.Duration                            { return e.now }
func (*scripted) Pause(ctx context.Context, _ time.Duration) bool { return ctx.Err() == nil }

func (e *scripted) Every(_ context.Context, _ time.Duration, work func(context.Context)) func() {
	e.every = work
	return func() { e.every = nil }
}

func (e *scripted) Background(ctx context.Context, work func(context.Context)) {
	e.waited = e.rounds + e.timestamps()
	work(ctx)
}

// timestamps returns the number of timestamps that the client has fetched.
func (e *scripted) timestamps() int { return int(e.ts - firstTS) }

func (*scripted) Outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	return ctx, func() {}
}

func (*scripted) Locate(_ context.Context, stored []byte) (*metapb.Region, *metapb.Peer, error) {
	r := &metapb.Region{Peers: []*metapb.Peer{{}}}
	for _, key := range []string{"m", "zz"} {
		if boundary := memcomparable.Encode(nil, []byte(key)); bytes.Compare(stored, boundary) >= 0 {
			r.StartKey = boundary
		} else if r.EndKey == nil {
			r.EndKey = boundary
		}
	}
	return r, nil, nil
}

func (*scripted) LocateRange(context.Context, keyrange.Range, int) []Located { return nil }

func (e *scripted) Exchange(_ context.Context, calls []Call) {
	e.rounds++
	for i := range calls {
		e.sent = append(e.sent, describe(calls[i].Request))
		calls[i].Response = e.answer(calls[i].Request)
		calls[i].Code = e.code
	}
}

func describe(req Request) string {
	switch q := req.(type) {
	case *kvrpcpb.RawCoprocessorRequest:
		var command atomicpb.Request
		if command.Decode(q.Data) == nil && len(command.Writes) == 0 {
			return fmt.Sprintf("validate %s at %d", command.Keys, command.CommitAt)
		}
		return "atomic"
	case *kvrpcpb.PrewriteRequest:
		text := fmt.Sprint("prewrite above ", q.MinCommitTs)
		for _, m := range q.Mutations {
			text += fmt.Sprintf(", %s %s", m.Op, m.Key)
		}
		if q.UseAsyncCommit {
			text += fmt.Sprintf(", async with %s", q.Secondaries)
		}
		return text
	case *kvrpcpb.CommitRequest:
		return fmt.Sprintf("commit %s at %d", q.Keys, q.CommitVersion)
	case *kvrpcpb.ResolveLockRequest:
		return fmt.Sprintf("resolve %s at %d", q.Keys, q.CommitVersion)
	}
	return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T", req), "*kvrpcpb."), "Request")
}

// succeed answers the requests of a commit that has no conflict.
func succeed(req Request) Response {
	switch req.(type) {
	case *kvrpcpb.RawCoprocessorRequest:
		return &kvrpcpb.RawCoprocessorResponse{}
	case *kvrpcpb.PrewriteRequest:
		return &kvrpcpb.PrewriteResponse{}
	case *kvrpcpb.CleanupRequest:
		return &kvrpcpb.CleanupResponse{}
	case *kvrpcpb.GetRequest:
		return &kvrpcpb.GetResponse{}
	case *kvrpcpb.ResolveLockRequest:
		return &kvrpcpb.ResolveLockResponse{}
	}
	return &kvrpcpb.CommitResponse{}
}

// reading returns a transaction that has read some keys at 5, and writes b.
func reading(keys ...string) Commit {
	txn := Commit{Start: 5, ReadAt: 5, Writes: []Write{{Key: []byte("b"), Value: []byte("v")}}}
	for _, key := range keys {
		txn.Keys = append(txn.Keys, []byte(key))
	}
	return txn
}

// T30: each commit timestamp has its own validation, and readers cannot push a transaction forever.
func TestAPushedCommitIsValidatedAgain(t *testing.T) {
	c, e := newScripted(func(req Request) Response {
		if _, is := req.(*kvrpcpb.CommitRequest); is {
			return &kvrpcpb.CommitResponse{Error: &kvrpcpb.KeyError{CommitTsExpired: &kvrpcpb.CommitTsExpired{}}}
		}
		return succeed(req)
	})
	txn := reading("z")
	_, err := c.Commit(t.Context(), txn)
	require.True(t, errcode.RolledBack(err))
	require.Equal(t, []string{
		"prewrite above 6, Put b", "validate [z] at 11", "commit [b] at 11", "validate [z] at 12", "commit [b] at 12",
		"validate [z] at 13", "commit [b] at 13", "BatchRollback",
	}, e.sent)

	e.sent, txn.Repeated = nil, true
	_, _ = c.Commit(t.Context(), txn)
	require.Equal(t, "prewrite above 0, Put b", e.sent[0])
}

// T30: a prewrite finds only the changes since the start, which may follow the read.
func TestAWrittenKeyIsValidatedFromItsRead(t *testing.T) {
	c, e := newScripted(succeed)
	txn := reading("z")
	txn.ReadAt, txn.Writes[0].Read = 4, true
	_, err := c.Commit(t.Context(), txn)
	require.NoError(t, err)
	require.Contains(t, e.sent, "validate [b] at 11")
}

// T31: the answer to a commit is lost, and gc may have deleted its record before Cleanup looks for it. The
// client must neither report a rollback, nor roll the other keys back.
func TestARollbackBelowTheSafePointIsUndetermined(t *testing.T) {
	for _, txn := range []Commit{reading("a"), reading("z")} {
		c, e := newScripted(func(req Request) Response {
			switch sent := describe(req); {
			case sent == "atomic" || strings.HasPrefix(sent, "commit"):
				return nil
			case sent == "Get":
				return &kvrpcpb.GetResponse{Error: &kvrpcpb.KeyError{Abort: errtext.GCTooEarly}}
			}
			return succeed(req)
		})
		_, err := c.Commit(t.Context(), txn)
		require.Equal(t, errcode.Undetermined, errcode.Of(err))
		require.Equal(t, []string{"Cleanup", "Get"}, e.sent[len(e.sent)-2:])
	}
}

// T7: the asynchronous commit of a dead client has the greatest min_commit_ts of its locks.
func TestAnAsynchronousCommitIsRecovered(t *testing.T) {
	primary := &kvrpcpb.LockInfo{
		Key: []byte("b"), PrimaryLock: []byte("b"), LockVersion: 5, LockTtl: 1, UseAsyncCommit: true, MinCommitTs: 6,
		Secondaries: [][]byte{[]byte("z")},
	}
	c, e := newScripted(func(req Request) Response {
		switch req.(type) {
		case *kvrpcpb.CheckTxnStatusRequest:
			return &kvrpcpb.CheckTxnStatusResponse{LockTtl: 1, LockInfo: primary}
		case *kvrpcpb.CheckSecondaryLocksRequest:
			return &kvrpcpb.CheckSecondaryLocksResponse{Locks: []*kvrpcpb.LockInfo{{UseAsyncCommit: true, MinCommitTs: 9}}}
		}
		return succeed(req)
	})
	e.ts = timestamp.Compose(5, 0)
	_, running, err := c.resolve(t.Context(), []*kvrpcpb.LockInfo{primary}, 0)
	require.NoError(t, err)
	require.Nil(t, running)
	require.Subset(t, e.sent, []string{"resolve [b] at 9", "resolve [z] at 9"})
}

// A reader whose clock is ahead pushes every commit timestamp, also if the transaction has read nothing.
func TestABlindCommitIsNotPushedForever(t *testing.T) {
	c, e := newScripted(nil)
	e.answer = func(req Request) Response {
		if _, is := req.(*kvrpcpb.CommitRequest); is && len(e.sent) < 100 {
			return &kvrpcpb.CommitResponse{Error: &kvrpcpb.KeyError{CommitTsExpired: &kvrpcpb.CommitTsExpired{}}}
		}
		return succeed(req)
	}
	txn := large("item", 2000)
	_, err := c.Commit(t.Context(), txn)
	require.True(t, errcode.RolledBack(err))

	e.sent, txn.Repeated = nil, true
	_, _ = c.Commit(t.Context(), txn)
	require.Contains(t, e.sent[0], "prewrite above 0,")
}

// large returns a transaction that writes n keys.
func large(prefix string, n int) Commit {
	txn := Commit{Start: 5}
	for i := range n {
		txn.Writes = append(txn.Writes, Write{Key: fmt.Appendf(nil, "%s/%04d", prefix, i), Value: []byte("v")})
	}
	return txn
}

// Each lock contains the primary key.
func TestALongFirstKeyDoesNotInflateTheLocks(t *testing.T) {
	for _, repeatable := range []bool{false, true} {
		largest, total := 0, 0
		c, _ := newScripted(func(req Request) Response {
			if q, is := req.(*kvrpcpb.PrewriteRequest); is {
				size := len(q.Mutations) * len(q.PrimaryLock)
				largest, total = max(largest, size), total+size
			}
			return succeed(req)
		})
		txn := large("item", 1100)
		txn.Writes[0].Key, txn.Repeatable = []byte(strings.Repeat("a", 8<<10)), repeatable
		_, _ = c.Commit(t.Context(), txn)
		require.Positive(t, largest)
		require.LessOrEqual(t, largest, batchBytes)
		require.True(t, repeatable || total < 20<<10, "the locks have %d bytes", total)
	}
}

func TestASlowCommitExtendsItsLocksUnlessItPauses(t *testing.T) {
	c, e := newScripted(nil)
	var ttls []uint64
	refusals := 0
	e.answer = func(req Request) Response {
		switch q := req.(type) {
		case *kvrpcpb.TxnHeartBeatRequest:
			ttls = append(ttls, q.AdviseLockTtl)
			return &kvrpcpb.TxnHeartBeatResponse{}
		case *kvrpcpb.PrewriteRequest:
			e.now += 10 * time.Second
			if len(q.Mutations) == 1 { // the primary key, which has no lock yet
				break
			}
			e.every(t.Context())
			if refusals++; refusals <= 10 {
				return &kvrpcpb.PrewriteResponse{RegionError: &errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}}
			}
		}
		return succeed(req)
	}
	txn := large("item", 3)
	txn.Writes[0].Value = make([]byte, batchBytes)
	_, err := c.Commit(t.Context(), txn)
	require.NoError(t, err)
	require.Equal(t, []uint64{13_000, 23_000, 33_000, 43_000}, ttls, "the first two retries need no pause")
	require.Nil(t, e.every)
}

// The primary key's own value is so long on its way that its lock has expired when it arrives.
func TestTheNextAttemptAllowsForASlowFirstPrewrite(t *testing.T) {
	const upload = 16 * time.Second
	c, e := newScripted(nil)
	var ttl time.Duration
	e.answer = func(req Request) Response {
		switch q := req.(type) {
		case *kvrpcpb.TxnHeartBeatRequest:
			return &kvrpcpb.TxnHeartBeatResponse{}
		case *kvrpcpb.PrewriteRequest:
			if len(q.Mutations[0].Value) == batchBytes {
				ttl = time.Duration(q.LockTtl) * time.Millisecond
				e.now += upload
			} else if string(q.PrimaryLock) == "b" {
				e.now += upload / 8
			}
		}
		return succeed(req)
	}
	firstTTL := func(repeated bool) time.Duration {
		txn := large("item", 3)
		txn.Writes[0].Value, txn.Repeated = make([]byte, batchBytes), repeated
		_, err := c.Commit(t.Context(), txn)
		require.NoError(t, err)
		return ttl
	}
	require.Less(t, firstTTL(false), upload)
	_, err := c.Commit(t.Context(), repeating("b", "z"))
	require.NoError(t, err)
	require.Greater(t, firstTTL(true), upload+baseTTL, "the small commit was less slow")
	require.Less(t, firstTTL(false), upload, "the locks of a dead client would block others for nothing")
	e.now += slowFor
	require.Less(t, firstTTL(true), upload)
}

func TestAnOutageLengthensNoLaterTTL(t *testing.T) {
	c, e := newScripted(nil)
	ttl, refusals := uint64(0), 0
	e.answer = func(req Request) Response {
		if q, ok := req.(*kvrpcpb.PrewriteRequest); ok {
			if refusals++; refusals <= 3 {
				e.now += 10 * time.Second
				return &kvrpcpb.PrewriteResponse{RegionError: &errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}}
			}
			ttl = q.LockTtl
		}
		return succeed(req)
	}
	txn := Commit{Start: 5, Repeated: true, Writes: []Write{{Key: []byte("b")}, {Key: []byte("z")}}}
	for range 2 {
		_, err := c.Commit(t.Context(), txn)
		require.NoError(t, err)
	}
	require.EqualValues(t, (baseTTL + slowTTL).Milliseconds(), ttl)
}

// The time runs out during one of the repetitions of a throttled commit.
func TestARefusalOutlastsTheLastAttempt(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c, e := newScripted(nil)
	e.answer = func(req Request) Response {
		switch describe(req) {
		case "Get":
			require.EqualValues(t, atomicpb.OnlyVersion, req.GetContext().TxnSource, "no rate may refuse it")
		case "atomic":
			if len(e.sent) > 1 {
				cancel()
				return nil
			}
			e.code = errcode.Throttled
			return &kvrpcpb.RawCoprocessorResponse{RegionError: &errorpb.Error{ServerIsBusy: &errorpb.ServerIsBusy{}}}
		}
		return succeed(req)
	}
	_, err := c.Commit(ctx, reading())
	require.Equal(t, errcode.Throttled, errcode.Of(err))
	require.Equal(t, []string{"atomic", "atomic", "Cleanup", "Get"}, e.sent)
}
