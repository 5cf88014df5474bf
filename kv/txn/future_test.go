package txn

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
)

// ms is the first timestamp of a millisecond.
func ms(physical int64) uint64 { return uint64(physical) << keys.LogicalBits }

// testClock is a monotonic clock, with a SchedulerClock, and counts how often it is read.
type testClock struct {
	request.SchedulerClock
	now   time.Duration
	looks int
}

func (c *testClock) mustVerify(ts uint64) bool {
	return c.MustVerify(ts, func() time.Duration { c.looks++; return c.now })
}

// knowing is a store that knows the scheduler's clock, which shows the time since the start of the test.
type knowing struct {
	*leading
	clock testClock
}

func newKnowing(t *testing.T) *knowing {
	s := &knowing{leading: synced(t).timed()}
	s.rules.MustVerify = s.clock.mustVerify
	s.pass(time.Hour)
	s.clock.Hear(s.scheduler(), s.clock.now)
	return s
}

func (s *knowing) pass(d time.Duration) {
	s.clock.now += d
	s.leading.pass(d)
}

// scheduler returns the timestamp that the scheduler issues now.
func (s *knowing) scheduler() uint64 { return ms(s.clock.now.Milliseconds()) + 1 }

// A read has a fresh timestamp, and the clients' other requests have the next one. The store does not ask the
// scheduler about them, and rarely reads the clock.
func TestFreshTimestampsAreNotFetched(t *testing.T) {
	s := newKnowing(t)
	s.clock.looks = 0
	for range 10_000 {
		s.pass(100 * time.Microsecond)
		_, step := s.begin("", getAtVersion("c", s.scheduler()+1))
		require.Equal(t, request.Answer, step)
	}
	require.Empty(t, s.asked)
	require.LessOrEqual(t, s.clock.looks, 11, "one in 100 ms")
}

// T14: one answer of the scheduler decides about all timestamps that arrived before. A request waits for a
// timestamp that will soon be issued, and is rejected with a later one.
func TestTimestampsFromTheFutureAreRefused(t *testing.T) {
	s := newKnowing(t)
	now := s.scheduler()
	ahead := func(name string, d int64) *request.Task {
		task, step := s.begin(name, getAtVersion("c", now+ms(d)))
		require.Equal(t, request.Wait, step)
		return task
	}
	issued := ahead("issued", 500)
	soon, far := ahead("soon", 2499), ahead("far", 2500)
	require.Len(t, s.asked, 1)
	_, step := s.begin("fresh", getAtVersion("c", now))
	require.Equal(t, request.Answer, step, "nobody waits with them")

	s.answer(now + ms(500)) // the scheduler's clock was set forward
	require.Equal(t, []string{"issued"}, s.woken)
	require.Equal(t, request.Answer, s.read(issued, request.Read))
	require.Len(t, s.asked, 1, "the first request began before the other timestamps came")
	late := ahead("late", 60_000)
	s.answer(now + ms(500) + 1)
	require.Equal(t, []string{"issued", "far"}, s.woken)
	require.Equal(t, fmt.Sprintf("timestamp %d (1970-01-01T01:00:02.5Z) is from the future: "+
		"the scheduler, which issues all timestamps, is at %d (1970-01-01T01:00:00.5Z)", now+ms(2500), now+ms(500)+1),
		far.Failure.Text)
	s.answer(now + ms(501))
	require.Equal(t, []string{"issued", "far", "late"}, s.woken)
	require.NotEmpty(t, late.Failure.Text)

	s.pass(2 * time.Second)
	s.answer(now + ms(2498)) // its clock is slow
	require.Len(t, s.woken, 3)
	s.pass(2 * time.Millisecond)
	s.answer(now + ms(2500))
	require.Equal(t, []string{"issued", "far", "late", "soon"}, s.woken)
	require.Equal(t, request.Answer, s.read(soon, request.Read))
	require.Empty(t, soon.Failure)
	require.Empty(t, s.asked)
}

// While no scheduler answers, a request with a timestamp that must be verified is rejected so that the client
// repeats it.
func TestUnverifiedTimestampWithoutScheduler(t *testing.T) {
	s := newKnowing(t)
	task, step := s.begin("read", getAtVersion("c", s.scheduler()+ms(500)))
	require.Equal(t, request.Wait, step)
	s.pass(time.Second)
	require.Equal(t, []string{"read"}, s.woken)
	require.NotNil(t, task.Result.Response.GetRegionError().GetMaxTimestampNotSynced())
}

// T29: the version of a reader whose clock is 90 ms ahead passes without a question. No commit may be chosen
// above it, or the writer's next read would miss its own write.
func TestAReaderWithAFastClockHidesNoCommit(t *testing.T) {
	readers := map[string]func(ts uint64) request.Request{
		"get":  func(ts uint64) request.Request { return getAtVersion("c", ts) },
		"scan": func(ts uint64) request.Request { return &kvrpcpb.ScanRequest{StartKey: b("b"), Version: ts, Limit: 1} },
		"status": func(ts uint64) request.Request {
			return &kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("c"), LockTs: 6, CallerStartTs: ts, CurrentTs: ts}
		},
	}
	for name, read := range readers {
		t.Run(name, func(t *testing.T) {
			s := newKnowing(t)
			now := s.scheduler()
			s.run(read(now + ms(90)))
			writer, step := s.begin("writer", onePCOf(now, "c"))
			require.Equal(t, 1, s.x.Holding(), "the writer keeps its latch")
			_, waits := s.begin("reader", getAtVersion("c", now+1))
			require.Equal(t, request.Wait, waits, "the writer may commit at the reader's version")

			require.Equal(t, request.Write, s.proven(writer, step, now+2))
			require.Equal(t, now+3, s.write(writer).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
		})
	}
}

// T29: only readers of a writer's own keys make it ask the scheduler.
func TestReadersOfOtherKeysCostAWriterNothing(t *testing.T) {
	s := newKnowing(t)
	now := s.scheduler()
	s.run(getAtVersion("d", now+ms(90)))
	require.Equal(t, now+1, s.run(onePCOf(now, "c")).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	require.Empty(t, s.asked)
}

// T29: an answer to a request from before the writer's arrival may be below the version of a correct reader.
func TestAnEarlierAnswerProvesNoVersion(t *testing.T) {
	s := synced(t).timed()
	s.x.Leads(9, 1, 1)
	s.run(getAtVersion("c", 100))
	writer, step := s.begin("writer", onePCOf(10, "c"))
	s.answer(50)
	require.Empty(t, s.woken)
	require.Equal(t, request.Write, s.proven(writer, step, 200))
	require.Equal(t, uint64(101), s.write(writer).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
}

// A writer that gets no proof releases its latches and its readers, and writes nothing.
func TestAWriterWithoutAProofEnds(t *testing.T) {
	for name, end := range map[string]func(*leading, *request.Task){
		"no answer": func(s *leading, _ *request.Task) { s.pass(time.Second) },
		"stop":      func(s *leading, _ *request.Task) { s.x.Stop() },
		"give up":   func(s *leading, w *request.Task) { s.x.GiveUp(w, context.Canceled) },
	} {
		t.Run(name, func(t *testing.T) {
			s := synced(t).timed()
			s.run(getAtVersion("c", 100))
			writer, _ := s.begin("writer", onePCOf(10, "c"))
			s.begin("reader", getAtVersion("c", 101))
			end(s, writer)
			require.NotNil(t, writer.Result.Response.GetRegionError())
			require.Contains(t, s.woken, "reader")
			require.Zero(t, s.x.Holding())
		})
	}
}

// T29: a reader pushes a pessimistic lock, whose owner then commits in one phase. The commit is above a
// correct reader, and does not follow a fast clock.
func TestAPushFromAFastClockHidesNoCommit(t *testing.T) {
	for _, c := range []struct{ lead, commit uint64 }{{5, 6}, {ms(90), 11}} {
		s := newKnowing(t)
		now := s.scheduler()
		s.run(&kvrpcpb.PessimisticLockRequest{
			Mutations:   []*kvrpcpb.Mutation{{Op: kvrpcpb.Op_PessimisticLock, Key: b("c")}},
			PrimaryLock: b("c"), StartVersion: now, ForUpdateTs: now, MinCommitTs: now + 1, LockTtl: 3000,
		})
		s.run(&kvrpcpb.CheckTxnStatusRequest{PrimaryKey: b("c"), LockTs: now, CallerStartTs: now + c.lead, CurrentTs: now})
		commit := lockedPrewrite(now, now, "c")
		commit.TryOnePc = true
		writer, step := s.begin("writer", commit)
		require.Equal(t, request.Write, s.proven(writer, step, now+10))
		require.Equal(t, now+c.commit, s.write(writer).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	}
}

// T17: a writer with a fast clock has left a record above the timestamp that the next leader fetches.
func TestANewLeaderFindsTheRecordsOfAFastClock(t *testing.T) {
	s := newKnowing(t)
	s.x.MaxLead = request.MaxLead
	now := s.scheduler()
	s.given(write(now+ms(89), now+ms(90), "c", "theirs")) // through another leader
	s.term++
	s.leads()
	s.answer(now)
	resp := s.run(onePCOf(now+1, "c")).(*kvrpcpb.PrewriteResponse)
	require.Len(t, resp.Errors, 1)
	require.NotNil(t, resp.Errors[0].Conflict)
}
