package txn

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// leading is a store that leads a region in a term. The test performs the steps of its executor.
type leading struct {
	*kvData
	x    *request.Executor
	term uint64
	// asked are the requests to the scheduler.
	asked []func(uint64)
	// named is the greatest timestamp in a request so far.
	named uint64
	// woken are the names of the tasks that have been woken.
	woken []string
	// reads is the number of reads of each column family.
	reads map[engine.CF]int
	// counted is the number of reads that the executor has served from its memory.
	counted int
	// now is the time since the start of the test, and rings are the calls that are due later.
	now   time.Duration
	rings map[time.Duration][]func()
}

// leaderSnapshot is a snapshot in the store's present term, which counts the reads.
type leaderSnapshot struct {
	storage.Snapshot
	*leading
}

func (s leaderSnapshot) Term() uint64 { return s.term }

func (s leaderSnapshot) CountRead([]byte, int) { s.counted++ }

func (s leaderSnapshot) Get(cf engine.CF, key []byte) ([]byte, error) {
	s.reads[cf]++
	return s.Snapshot.Get(cf, key)
}

func (s leaderSnapshot) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	s.reads[cf]++
	return s.Snapshot.NewIterator(cf, opts)
}

func newLeading(t require.TestingT) *leading {
	s := &leading{kvData: newKVData(t), x: request.NewExecutor(64, 64), term: 7, reads: make(map[engine.CF]int)}
	s.x.Timestamp = func(fetched func(uint64)) { s.asked = append(s.asked, fetched) }
	return s
}

// synced returns a store that knows a timestamp above the versions of earlier leaders' readers.
func synced(t require.TestingT) *leading { return syncedAt(t, 5) }

func syncedAt(t require.TestingT, ts uint64) *leading {
	s := newLeading(t)
	s.leads()
	s.answer(ts)
	return s
}

// leads reports the store's present term and range to its executor. The requests of these tests name no
// region.
func (s *leading) leads() { s.x.Leads(0, s.term, s.region.RegionEpoch.Version) }

// caching returns a store that keeps locks and newest versions beside the engine.
func (s *leading) caching() *leading {
	s.x.SetCacheSize(1 << 20)
	return s
}

// inMemory returns a store that keeps pessimistic locks only in memory.
func (s *leading) inMemory() *leading {
	s.x.KeepLocksInMemory(1 << 20)
	return s
}

// timed returns a store whose tasks may wait.
func (s *leading) timed() *leading {
	s.rings = make(map[time.Duration][]func())
	s.x.After = func(d time.Duration, ring func()) { s.rings[s.now+d] = append(s.rings[s.now+d], ring) }
	return s
}

// pass advances the time.
func (s *leading) pass(d time.Duration) {
	for end := s.now + d; s.now < end; {
		next := end
		for at := range s.rings {
			next = min(next, at)
		}
		s.now = next
		for len(s.rings[next]) > 0 {
			ring := s.rings[next][0]
			s.rings[next] = s.rings[next][1:]
			ring()
		}
		delete(s.rings, next)
	}
}

// answer sends the scheduler's answer to the first request.
func (s *leading) answer(ts uint64) {
	require.NotEmpty(s.t, s.asked)
	fetched := s.asked[0]
	s.asked = s.asked[1:]
	fetched(ts)
}

// begin starts a request, and stops before its write.
func (s *leading) begin(name string, req request.Request) (*request.Task, request.Step) {
	task := newTask(s.rules, req)
	if command := Command(s.rules, req); command != nil {
		needs, _ := command.Needs()
		s.named = max(s.named, needs.Newest)
	}
	task.Wake = func(request.Step) { s.woken = append(s.woken, name) }
	return task, s.read(task, s.x.Start(task))
}

func (s *leading) snapshot() storage.Snapshot {
	return leaderSnapshot{snapshot{s.db.NewSnapshot(), s.region}, s}
}

// read performs the step Read.
func (s *leading) read(task *request.Task, step request.Step) request.Step {
	for step == request.Read {
		task.Execute(context.Background(), s.snapshot(), nil, time.Time{})
		step = s.x.Executed(task)
	}
	return step
}

// proven answers the request to the scheduler for which a writer waits, and performs its step Read.
func (s *leading) proven(writer *request.Task, step request.Step, ts uint64) request.Step {
	require.Equal(s.t, request.Wait, step)
	before := len(s.woken)
	s.answer(ts)
	require.Len(s.t, s.woken, before+1)
	s.woken = s.woken[:before]
	return s.read(writer, request.Read)
}

// write ends a write as applied.
func (s *leading) write(task *request.Task) request.Response {
	s.apply(task.Result.Writes)
	require.Equal(s.t, request.Answer, s.x.Written(task, nil))
	return task.Result.Response
}

// ready is begin with a scheduler that answers a writer at once, and has issued all timestamps of requests.
func (s *leading) ready(req request.Request) (*request.Task, request.Step) {
	task, step := s.begin("", req)
	if step == request.Wait && len(s.asked) > 0 {
		step = s.proven(task, step, s.named)
	}
	return task, step
}

// issued makes the store know that the scheduler has issued a timestamp.
func (s *leading) issued(ts uint64) { s.x.Close(ts) }

func (s *leading) run(req request.Request) request.Response {
	task, step := s.ready(req)
	for step != request.Answer {
		require.Equal(s.t, request.Write, step)
		s.apply(task.Result.Writes)
		step = s.read(task, s.x.Written(task, nil))
	}
	return task.Result.Response
}

// asyncOf returns the request for an asynchronous commit of keys. The first key is the primary one.
func asyncOf(start uint64, users ...string) *kvrpcpb.PrewriteRequest {
	req := prewriteOf(start)
	req.UseAsyncCommit, req.PrimaryLock = true, b(users[0])
	for i, key := range users {
		req.Mutations = append(req.Mutations, put(key, "v"))
		if i > 0 {
			req.Secondaries = append(req.Secondaries, b(key))
		}
	}
	return req
}

// onePCOf returns the request for a commit in one phase.
func onePCOf(start uint64, users ...string) *kvrpcpb.PrewriteRequest {
	req := asyncOf(start, users...)
	req.TryOnePc = true
	return req
}

func getAtVersion(key string, version uint64) *kvrpcpb.GetRequest {
	return &kvrpcpb.GetRequest{Key: b(key), Version: version}
}

// T7: a reader at 100 arrives at each step of a writer. Either it sees the writer's lock or record, or the
// writer's timestamp is above 100.
func TestReaderMeetsWriterAtEveryStep(t *testing.T) {
	for _, onePC := range []bool{false, true} {
		for moment := range 4 {
			s := synced(t)
			var reader *request.Task
			read := func(at int) request.Step {
				if at != moment {
					return request.Wait
				}
				var step request.Step
				reader, step = s.begin("reader", getAtVersion("c", 100))
				return step
			}
			read(0)
			req := asyncOf(10, "c")
			req.TryOnePc = onePC
			writer := newTask(s.rules, req)
			if writer.Wake = func(request.Step) {}; moment == 0 {
				require.Equal(t, request.Wait, s.x.Start(writer))
				s.answer(100)
			} else {
				require.Equal(t, request.Read, s.x.Start(writer))
			}
			waits := read(1) == request.Wait && moment == 1
			require.Equal(t, request.Write, s.read(writer, request.Read))
			waits = read(2) == request.Wait && moment == 2 || waits
			resp := s.write(writer).(*kvrpcpb.PrewriteResponse)
			read(3)
			require.Equal(t, moment == 1 || moment == 2, waits, "moment %d", moment)
			if waits {
				require.Equal(t, []string{"reader"}, s.woken)
				require.Equal(t, request.Answer, s.read(reader, request.Read))
			}
			got := reader.Result.Response.(*kvrpcpb.GetResponse)
			commitTS := max(resp.MinCommitTs, resp.OnePcCommitTs)
			switch {
			case moment == 0:
				require.Equal(t, uint64(101), commitTS)
				require.True(t, got.NotFound)
			case onePC:
				require.Equal(t, "v", string(got.Value))
			default:
				require.Equal(t, commitTS, got.Error.Locked.MinCommitTs)
			}
		}
	}
}

// Only readers that must see a write wait for it.
func TestWhoWaitsForAWrite(t *testing.T) {
	scan := func(from, to string, reverse bool) *kvrpcpb.ScanRequest {
		if reverse {
			from, to = to, from
		}
		return &kvrpcpb.ScanRequest{StartKey: b(from), EndKey: b(to), Reverse: reverse, Version: 100, Limit: 9}
	}
	elsewhere := scan("b", "e", false)
	elsewhere.Context = &kvrpcpb.Context{RegionId: 4}
	for name, c := range map[string]struct {
		req   request.Request
		waits bool
	}{
		"the same key":     {getAtVersion("c", 100), true},
		"another key":      {getAtVersion("d", 100), false},
		"an older version": {getAtVersion("c", 5), false},
		"the newest data":  {getAtVersion("c", keys.MaxTimestamp), false},
		"committed data": {&kvrpcpb.GetRequest{
			Key: b("c"), Version: 100,
			Context: &kvrpcpb.Context{IsolationLevel: kvrpcpb.IsolationLevel_RC},
		}, false},
		"several keys":            {&kvrpcpb.BatchGetRequest{Keys: [][]byte{b("b"), b("c"), b("e")}, Version: 100}, true},
		"a range":                 {scan("b", "d", false), true},
		"a range without end":     {scan("c", "", false), true},
		"a reverse range":         {scan("c", "d", true), true},
		"a range before it":       {scan("b", "c", false), false},
		"a range of other region": {elsewhere, false},
		"locks":                   {&kvrpcpb.ScanLockRequest{StartKey: b("b"), MaxVersion: 100}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := synced(t)
			writer, step := s.begin("", onePCOf(10, "c", "e"))
			require.Equal(t, request.Write, step)
			_, step = s.begin("reader", c.req)
			require.Equal(t, c.waits, step == request.Wait)
			s.write(writer)
			require.Equal(t, c.waits, len(s.woken) == 1, "it waits once")
		})
	}
}

// A reader waits for all writes that were in progress when it arrived, whatever their outcome, and for no
// later one.
func TestReaderWaitsForSeveralWrites(t *testing.T) {
	s := synced(t).timed()
	var writers []*request.Task
	for i, key := range []string{"c", "d", "e"} {
		writer, step := s.begin("", onePCOf(uint64(10+i), key))
		require.Equal(t, request.Write, step)
		writers = append(writers, writer)
	}
	reader, step := s.begin("reader", &kvrpcpb.ScanRequest{StartKey: b("b"), Version: 100, Limit: 9})
	require.Equal(t, request.Wait, step)
	gone, step := s.begin("gone", getAtVersion("c", 100))
	require.Equal(t, request.Wait, step)
	require.Equal(t, request.Answer, s.x.GiveUp(gone, context.DeadlineExceeded))

	require.Equal(t, request.Answer, s.x.Written(writers[0], &region.StaleCommandError{RegionID: 3}))
	require.Equal(t, request.Answer, s.x.GiveUp(writers[1], context.Canceled))
	require.Equal(t, request.Wait, s.x.Written(writers[1], region.ErrUndetermined))
	later, step := s.begin("", onePCOf(20, "c"))
	require.Equal(t, request.Write, s.proven(later, step, 100))
	require.Empty(t, s.woken)
	s.write(writers[2])
	require.Equal(t, []string{"reader"}, s.woken)
	require.Equal(t, request.Answer, s.read(reader, request.Read))
	require.Equal(t, &kvrpcpb.ScanResponse{Pairs: []*kvrpcpb.KvPair{pair("e", "v")}}, reader.Result.Response)
	require.Equal(t, uint64(101), s.write(later).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	_, step = s.begin("", &kvrpcpb.ScanRequest{StartKey: b("b"), Version: 200, Limit: 9})
	require.Equal(t, request.Answer, step, "no write is in progress")
}

// T7: earlier leaders have served readers. A transaction waits for a timestamp that is above all their
// versions, and never gets an answer without a commit timestamp.
func TestTimestampsAfterAChangeOfLeader(t *testing.T) {
	s, start := newLeading(t).timed(), uint64(10)
	commit := func(issued uint64, answers ...uint64) {
		start++
		writer, step := s.begin("writer", asyncOf(start, "c"))
		for _, ts := range answers {
			require.Equal(t, request.Wait, step)
			require.Zero(t, s.x.Holding(), "others need the latches")
			require.Len(t, s.asked, 1)
			s.answer(ts)
			require.Equal(t, []string{"writer"}, s.woken)
			s.woken = nil
			step = s.read(writer, request.Read)
		}
		require.Equal(t, request.Write, step)
		require.Equal(t, issued+1, s.write(writer).(*kvrpcpb.PrewriteResponse).MinCommitTs)
		require.Empty(t, s.asked)
		s.run(&kvrpcpb.ResolveLockRequest{StartVersion: start})
	}
	commit(100, 100)
	s.term++
	s.leads()
	s.leads()
	require.Len(t, s.asked, 1)
	s.answer(200)
	commit(200)

	s.region.RegionEpoch.Version++
	s.leads()
	s.term++
	start++
	writer, step := s.begin("writer", asyncOf(start, "c"))
	require.Equal(t, request.Wait, step)
	s.answer(300)
	require.Equal(t, request.Wait, s.read(writer, request.Read), "the request began before the last change")
	s.answer(400)
	require.Equal(t, request.Write, s.read(writer, request.Read))
	require.Equal(t, uint64(401), s.write(writer).(*kvrpcpb.PrewriteResponse).MinCommitTs)
}

// One request to the scheduler serves all regions that the store has begun to lead.
func TestOneTimestampForAllRegions(t *testing.T) {
	s := newLeading(t)
	for id := range uint64(1000) {
		s.x.Leads(id, 7, 0)
	}
	s.answer(100)
	s.answer(200)
	require.Empty(t, s.asked)
	require.Equal(t, uint64(201), s.run(asyncOf(10, "c")).(*kvrpcpb.PrewriteResponse).MinCommitTs)
}

// While no scheduler answers, a transaction that needs no second phase waits for a second, and is then
// rejected so that its client repeats the request. All others continue.
func TestNoTimestampAfterAChangeOfLeader(t *testing.T) {
	s := newLeading(t).timed()
	s.leads()
	waits, step := s.begin("waits", onePCOf(10, "c"))
	require.Equal(t, request.Wait, step)
	gone, step := s.begin("gone", onePCOf(11, "c"))
	require.Equal(t, request.Wait, step)
	require.Equal(t, request.Answer, s.x.GiveUp(gone, context.Canceled))
	s.run(prewriteOf(12, put("d", "v")))
	s.answer(0)
	s.pass(100 * time.Millisecond)
	require.Len(t, s.asked, 1, "the store asks again")
	s.pass(900*time.Millisecond - 1)
	require.Empty(t, s.woken)
	s.pass(1)
	require.Equal(t, []string{"waits"}, s.woken)
	require.NotNil(t, waits.Result.Response.GetRegionError().GetMaxTimestampNotSynced())
	require.Equal(t, "d:P12", s.state())

	s.answer(100)
	require.Equal(t, uint64(101), s.run(onePCOf(13, "c")).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	s.woken = nil
	s.x.Stop()
	require.Empty(t, s.woken, "none waits any more")
}

// prewriteAnswer has the timestamps of an answer, and the data that is stored afterwards.
type prewriteAnswer struct {
	onePC, min uint64
	state      string
}

// This test shows which prewrites need no second phase if 50 was the last timestamp, and the answer to a
// repeated one.
func TestPhases(t *testing.T) {
	with := func(req *kvrpcpb.PrewriteRequest, change func(*kvrpcpb.PrewriteRequest)) *kvrpcpb.PrewriteRequest {
		change(req)
		return req
	}
	limit := func(ts uint64) func(*kvrpcpb.PrewriteRequest) {
		return func(r *kvrpcpb.PrewriteRequest) { r.MaxCommitTs = ts }
	}
	plain := func(r *kvrpcpb.PrewriteRequest) { r.UseAsyncCommit, r.TryOnePc = false, false }
	locked := func(r *kvrpcpb.PrewriteRequest) {
		r.ForUpdateTs = 70
		for range r.Mutations {
			r.PessimisticActions = append(r.PessimisticActions, kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK)
		}
	}
	for name, c := range map[string]struct {
		given []any
		req   *kvrpcpb.PrewriteRequest
		want  prewriteAnswer
	}{
		"asynchronous": {nil, asyncOf(10, "c", "d"), prewriteAnswer{0, 51, "c:P10 d:P10"}},
		"one phase":    {nil, onePCOf(10, "c", "d"), prewriteAnswer{51, 0, "c:P10@51 d:P10@51"}},
		"a newer transaction": {
			nil, onePCOf(80, "c"), prewriteAnswer{81, 0, "c:P80@81"},
		},
		"the scheduler's time": {
			nil, with(onePCOf(10, "c"), func(r *kvrpcpb.PrewriteRequest) { r.MinCommitTs = 77 }),
			prewriteAnswer{77, 0, "c:P10@77"},
		},
		"within its limit":    {nil, with(asyncOf(10, "c"), limit(51)), prewriteAnswer{0, 51, "c:P10"}},
		"above its limit":     {nil, with(asyncOf(10, "c"), limit(50)), prewriteAnswer{0, 0, "c:P10"}},
		"one phase, the same": {nil, with(onePCOf(10, "c"), limit(50)), prewriteAnswer{0, 0, "c:P10"}},
		"a pessimistic lock": {
			[]any{pessimistic("c", 10, 60)},
			with(onePCOf(10, "c"), locked),
			prewriteAnswer{71, 0, "c:P10@71"},
		},
		"an own lock for two phases": {
			[]any{with(asyncOf(10, "c"), plain)}, asyncOf(10, "c", "d"), prewriteAnswer{0, 0, "c:P10 d:P10"},
		},
		"one phase, the same lock": {
			[]any{with(asyncOf(10, "c"), plain)}, onePCOf(10, "c"), prewriteAnswer{0, 0, "c:P10"},
		},
		"committed before": {
			[]any{with(asyncOf(10, "c"), plain), commitOf(10, 12, "c")}, asyncOf(10, "c"), prewriteAnswer{0, 12, "c:P10@12"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := syncedAt(t, 50)
			s.given(c.given...)
			for range 2 { // the answer may have been lost
				resp := s.run(c.req).(*kvrpcpb.PrewriteResponse)
				require.Equal(t, c.want, prewriteAnswer{resp.OnePcCommitTs, resp.MinCommitTs, s.state()})
				s.run(getAtVersion("x", 200))
			}
		})
	}
}

// A client that dies after all keys are locked leaves a committed transaction. If a key is not locked, the
// transaction is rolled back, and that key can no longer be locked.
func TestClientOfAsyncCommitDies(t *testing.T) {
	for _, complete := range []bool{true, false} {
		s := synced(t)
		first, second := asyncOf(10, "c", "d"), asyncOf(10, "c", "d")
		first.Mutations, second.Mutations = first.Mutations[:1], second.Mutations[1:]
		s.run(first)
		if complete {
			s.run(getAtVersion("d", 30))
			s.run(second)
		}
		status := s.run(&kvrpcpb.CheckTxnStatusRequest{
			PrimaryKey: b("c"), LockTs: 10, CurrentTs: 999 << keys.LogicalBits, CallerStartTs: 40,
		}).(*kvrpcpb.CheckTxnStatusResponse)
		require.True(t, status.LockInfo.UseAsyncCommit, "it is not rolled back although it has expired")
		require.Equal(t, [][]byte{b("d")}, status.LockInfo.Secondaries)
		secondaries := s.run(&kvrpcpb.CheckSecondaryLocksRequest{
			Keys: status.LockInfo.Secondaries, StartVersion: 10,
		}).(*kvrpcpb.CheckSecondaryLocksResponse)
		if complete {
			require.Equal(t, uint64(31), secondaries.Locks[0].MinCommitTs)
			s.run(&kvrpcpb.ResolveLockRequest{StartVersion: 10, CommitVersion: 31})
			require.Equal(t, "c:P10@31 d:P10@31", s.state())
			continue
		}
		require.Empty(t, secondaries.Locks)
		require.Zero(t, secondaries.CommitTs)
		late := s.run(second).(*kvrpcpb.PrewriteResponse)
		require.Equal(t, kvrpcpb.WriteConflict_SelfRolledBack, late.Errors[0].Conflict.Reason)
	}
}

// The answer to a commit in one phase is lost, and its region is split. The client repeats the request in
// parts. Each part finds the commit, even the one whose only key had to be absent and has been inserted
// since.
func TestPartsOfAOnePhaseCommit(t *testing.T) {
	s := synced(t)
	req := onePCOf(10, "d", "e")
	req.Mutations = append(req.Mutations, &kvrpcpb.Mutation{Op: kvrpcpb.Op_CheckNotExists, Key: b("c")})
	s.run(getAtVersion("c", 11))
	require.Equal(t, uint64(12), s.run(req).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	s.run(prewriteOf(14, put("c", "other")))
	for _, end := range []request.Request{nil, commitOf(14, 16, "c")} {
		if end != nil {
			s.run(end)
		}
		before := s.state()
		for i := range req.Mutations {
			part := asyncOf(10, "d", "e")
			part.Mutations = req.Mutations[i : i+1]
			require.Equal(t, &kvrpcpb.PrewriteResponse{MinCommitTs: 12}, s.run(part))
			part.UseAsyncCommit = false
			require.Equal(t, &kvrpcpb.PrewriteResponse{}, s.run(part))
		}
		require.Equal(t, before, s.state())
	}
}

// A commit in one phase ends a pessimistic lock like any other commit: it wakes the waiters.
func TestOnePhaseWakesWaiters(t *testing.T) {
	s := synced(t)
	s.x.After = func(time.Duration, func()) {}
	s.run(lockOf(10, 10, "c"))
	waiter, step := s.begin("waiter", lockOf(20, 20, "c"))
	require.Equal(t, request.Wait, step)
	req := onePCOf(10, "c")
	req.ForUpdateTs = 10
	req.PessimisticActions = []kvrpcpb.PrewriteRequest_PessimisticAction{kvrpcpb.PrewriteRequest_DO_PESSIMISTIC_CHECK}
	commitTS := s.run(req).(*kvrpcpb.PrewriteResponse).OnePcCommitTs
	require.Greater(t, commitTS, uint64(20), "the waiter has read as of 20")
	require.Equal(t, []string{"waiter"}, s.woken)
	conflict := waiter.Result.Response.(*kvrpcpb.PessimisticLockResponse).Errors[0].Conflict
	require.Equal(t, commitTS, conflict.ConflictCommitTs)
}

// A timestamp that a store chooses is at most one above all timestamps that the scheduler has issued, even
// after the commit of an earlier choice. Otherwise the next transaction would begin below it and miss it.
func TestChoicesStayAtTheSchedulersTime(t *testing.T) {
	s := synced(t)
	s.run(&kvrpcpb.GetRequest{Key: b("c"), Version: 10})
	first := s.run(asyncOf(2, "c")).(*kvrpcpb.PrewriteResponse)
	require.Equal(t, uint64(11), first.MinCommitTs)
	s.run(commitOf(2, 11, "c"))
	second := s.run(onePCOf(3, "d")).(*kvrpcpb.PrewriteResponse)
	require.Equal(t, uint64(11), second.OnePcCommitTs)
}

// The scheduler has not issued every commit timestamp that a store has chosen. A lock that is forced after
// such a commit could be committed at the same timestamp, and its record would replace the other.
func TestNoForcedLockAtAChosenTimestamp(t *testing.T) {
	s := synced(t)
	s.run(&kvrpcpb.GetRequest{Key: b("c"), Version: 10})
	require.Equal(t, uint64(11), s.run(onePCOf(9, "c")).(*kvrpcpb.PrewriteResponse).OnePcCommitTs)
	force := func() *kvrpcpb.PessimisticLockResponse {
		req := lockOf(10, 10, "c")
		req.WakeUpMode = forceLock
		return s.run(req).(*kvrpcpb.PessimisticLockResponse)
	}
	require.Equal(t, uint64(11), force().Errors[0].GetConflict().GetConflictCommitTs())
	s.run(getAtVersion("d", 11))
	require.NotEmpty(t, force().Errors, "a reader's version proves nothing")
	s.issued(11)
	require.Equal(t, uint64(11), force().Results[0].LockedWithConflictTs)
}
