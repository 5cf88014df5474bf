package txn

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/region"
)

// hotKey is a store whose key c is latched by an addition of 1 at 11, so that further commands wait for it.
type hotKey struct {
	*leading
	t      *testing.T
	holder *request.Task
	tasks  []*request.Task
	steps  map[*request.Task]request.Step
	// fetches are the requests for the timestamps of batches, and clock is the last issued timestamp.
	fetches []func()
	clock   uint64
	entries int
}

func newHotKey(t *testing.T) *hotKey {
	h := &hotKey{leading: synced(t).timed().caching(), t: t, steps: make(map[*request.Task]request.Step), clock: 99}
	h.x.Timestamps = func(count int, fetched func(uint64)) {
		h.fetches = append(h.fetches, func() { h.clock += uint64(count); fetched(h.clock) })
	}
	h.holder, _ = h.begin("", addOf(10, "c", 1))
	return h
}

func (h *hotKey) send(reqs ...request.Request) {
	for _, req := range reqs {
		task, step := h.begin("", req)
		task.Wake = func(step request.Step) { h.steps[task] = step }
		h.tasks, h.steps[task] = append(h.tasks, task), step
	}
}

// propose ends the holder's entry, and returns the head of the batch behind it, which is about to write.
func (h *hotKey) propose() *request.Task {
	h.write(h.holder)
	h.fetch()
	head := h.tasks[0]
	h.steps[head] = h.read(head, h.steps[head])
	require.Equal(h.t, request.Write, h.steps[head])
	return head
}

func (h *hotKey) fetch() {
	next := h.fetches[0]
	h.fetches = h.fetches[1:]
	next()
}

// finish lets all tasks end, and returns their outcomes.
func (h *hotKey) finish() (outcomes []string) {
	for h.step() {
	}
	for _, task := range h.tasks {
		require.Equal(h.t, request.Answer, h.steps[task])
		outcomes = append(outcomes, h.outcome(task))
	}
	require.Zero(h.t, h.x.Holding())
	return outcomes
}

func (h *hotKey) step() (progress bool) {
	for _, task := range h.tasks {
		switch h.steps[task] {
		case request.Read:
			h.steps[task] = h.read(task, request.Read)
			return true
		case request.Write:
			h.entries++
			h.apply(task.Result.Writes)
			h.steps[task] = h.x.Written(task, nil)
			return true
		}
	}
	switch {
	case len(h.fetches) > 0:
		h.fetch()
	case len(h.asked) > 0:
		h.clock++
		h.answer(h.clock)
	default:
		return false
	}
	return true
}

func (h *hotKey) outcome(task *request.Task) string {
	switch resp := task.Result.Response.(type) {
	case *kvrpcpb.GetResponse:
		return "read " + string(resp.Value)
	case *kvrpcpb.RawCoprocessorResponse:
		if task.Undetermined {
			return "undetermined"
		}
		return outcomeOf(h.t, resp)
	}
	return "done"
}

func (h *hotKey) valueAt(ts uint64) string {
	return string(h.do(&kvrpcpb.GetRequest{Key: b("c"), Version: ts}).(*kvrpcpb.GetResponse).Value)
}

func putOf(start uint64, key, value string) *kvrpcpb.RawCoprocessorRequest {
	return atomicOf(atomicpb.Request{Start: start, Writes: []atomicpb.Write{{Key: b(key), Value: b(value)}}})
}

// addAfterReading returns a commit that has read a key, and adds 1 to c.
func addAfterReading(start uint64, key string) *kvrpcpb.RawCoprocessorRequest {
	return atomicOf(atomicpb.Request{
		Start: start, ReadAt: start, Keys: [][]byte{b(key)}, Writes: []atomicpb.Write{{Op: atomicpb.Add, Key: b("c"), By: 1}},
	})
}

func TestCommitsOnAHotKeyShareAnEntry(t *testing.T) {
	h := newHotKey(t)
	withRow := atomicOf(atomicpb.Request{Start: 23, Writes: []atomicpb.Write{
		{Op: atomicpb.Add, Key: b("c"), By: 5}, {Key: b("row"), Value: b("v")},
	}})
	h.send(addOf(22, "c", 10), putOf(20, "c", "100"), withRow, addAfterReading(21, "setting"))
	h.write(h.holder)
	require.Equal(t, []string{"at 101", "at 102", "at 103", "at 104"}, h.finish())
	require.Equal(t, 1, h.entries)
	for ts, want := range map[uint64]string{100: "1", 101: "11", 102: "100", 103: "105", 104: "106"} {
		require.Equal(t, want, h.valueAt(ts), "at %d", ts)
	}
	require.Contains(t, h.state(), "row:P23@103")
}

func TestABatchIsLimited(t *testing.T) {
	h := newHotKey(t)
	for i := range uint64(40) {
		h.send(putOf(20+i, "c", strings.Repeat("x", 16<<10)))
	}
	h.write(h.holder)
	h.finish()
	require.Equal(t, 3, h.entries)
}

// T32: the second addition has counted on the first one, whose caller is told that it has failed.
func TestTheMembersOfARejectedBatchAreExecutedAgain(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 10), addOf(21, "c", 100), addOf(22, "c", 1000))
	head := h.propose()
	h.steps[head] = h.x.Written(head, &region.ServerIsBusyError{Reason: "busy"})
	outcomes := h.finish()
	require.Contains(t, outcomes[0], "busy")
	require.Equal(t, "1101", h.valueAt(200))
}

func TestTheMembersOfAnUndeterminedBatchAreUndetermined(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 10), addOf(21, "c", 100))
	head := h.propose()
	h.steps[head] = h.x.Written(head, region.ErrUndetermined)
	require.Equal(t, []string{"undetermined", "undetermined"}, h.finish())
	require.Zero(t, h.entries)
}

// A member that writes nothing gets the answer that it would get alone, and does not harm the others.
func TestFailingMembersOfABatch(t *testing.T) {
	long := strings.Repeat("x", 300)
	increment := atomicOf(atomicpb.Request{Start: 30, ReadAt: 30, Writes: []atomicpb.Write{
		{Key: b("c"), Value: b("2"), Read: true},
	}})
	rollback := &kvrpcpb.CleanupRequest{Key: b("c"), StartVersion: 9}
	for name, c := range map[string]struct {
		given  []any
		failed request.Request
		want   string
	}{
		"a conflict with an earlier member": {nil, increment, "c Optimistic"},
		"a late copy of a commit":           {nil, addOf(10, "c", 1), "at 11"},
		"a copy of an earlier member":       {nil, addOf(20, "c", 10), "at 101"},
		"a commit that was rolled back":     {[]any{rollback}, addOf(9, "c", 1), "c SelfRolledBack"},
		"a changed read":                    {[]any{write(40, 41, "s", long)}, addAfterReading(30, "s"), "s Optimistic"},
		"an overflow":                       {nil, addOf(30, "c", 1<<63-50), "exceeds 64 bits"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHotKey(t)
			h.given(c.given...)
			h.send(addOf(20, "c", 10), addOf(21, "c", 100), c.failed, addOf(22, "c", 1000))
			h.write(h.holder)
			require.Contains(t, h.finish()[2], c.want)
			require.Equal(t, "1111", h.valueAt(200))
		})
	}
}

func TestTheHeadOfABatchMayFail(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(10, "c", 1), addOf(21, "c", 10), addOf(22, "c", 100))
	h.write(h.holder)
	require.Equal(t, []string{"at 11", "at 102", "at 103"}, h.finish())
	require.Equal(t, "111", h.valueAt(200))
}

// T29: the clock of one member is ahead. It neither commits below its start, nor lifts the others.
func TestAMemberWithAFastClockCommitsAlone(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 1), addOf(500, "c", 1), addOf(22, "c", 1))
	h.write(h.holder)
	require.Equal(t, []string{"at 101", "at 501", "at 103"}, h.finish())
}

// T7: a reader that arrives before the batch has its timestamps may have a higher one.
func TestAReaderWaitsForABatch(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 10), addOf(21, "c", 100))
	h.write(h.holder)
	h.send(&kvrpcpb.GetRequest{Key: b("c"), Version: 101})
	require.Equal(t, []string{"at 101", "at 102", "read 11"}, h.finish())
}

// T30: nobody changes what a member has read before the member has committed.
func TestABatchProtectsTheKeysThatItReads(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 1), addAfterReading(21, "setting"))
	h.write(h.holder)
	h.send(putOf(22, "setting", "new"))
	require.Equal(t, []string{"at 101", "at 102", "at 103"}, h.finish())

	h = newHotKey(t)
	writer, _ := h.begin("", putOf(22, "setting", "new"))
	h.send(addOf(20, "c", 1), addAfterReading(21, "setting"))
	h.write(h.holder)
	require.Empty(t, h.fetches, "a write of the key is in progress")
	h.write(writer)
	require.Equal(t, "setting Optimistic", h.finish()[1])
}

func TestNoCommandStarvesBehindBatches(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 1), addOf(21, "c", 1), &kvrpcpb.CleanupRequest{Key: b("c"), StartVersion: 22}, addOf(22, "c", 1))
	h.write(h.holder)
	require.Equal(t, []string{"at 101", "at 102", "done", "c SelfRolledBack"}, h.finish())
}

func TestCallersThatLeaveABatch(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 10), addOf(21, "c", 100), addOf(22, "c", 1000))
	h.write(h.holder)
	for _, task := range []*request.Task{h.tasks[1], h.tasks[0]} {
		h.steps[task] = h.x.GiveUp(task, context.Canceled)
	}
	outcomes := h.finish()
	require.Contains(t, outcomes[0], "canceled")
	require.Equal(t, "undetermined", outcomes[1])
	require.Equal(t, "1001", h.valueAt(200))
}

// A store that is cut off from the scheduler is delayed once, and then commits as it does without batches.
func TestABatchWithoutTimestamps(t *testing.T) {
	h := newHotKey(t)
	h.send(addOf(20, "c", 1), addOf(30, "c", 1))
	h.write(h.holder)
	late := h.fetches[0]
	h.fetches = nil
	h.send(addOf(40, "c", 1), addOf(50, "c", 1))
	h.pass(request.MaxUnanswered)
	require.Empty(t, h.fetches)
	late()
	h.finish()
	require.Equal(t, 4, h.entries)
	require.Equal(t, "5", h.valueAt(200))
}

// T24: the cache keeps no long value, and must not keep the record before it either.
func TestTheCacheHasTheLastRecordOfABatch(t *testing.T) {
	h := newHotKey(t)
	long := strings.Repeat("x", 300)
	h.send(putOf(20, "c", "short"), putOf(21, "c", long))
	h.write(h.holder)
	h.finish()
	h.send(&kvrpcpb.GetRequest{Key: b("c"), Version: 200})
	require.Equal(t, "read "+long, h.finish()[2])
}

// The members share one search for their outcomes, however many records are newer than their starts.
func TestABatchReadsTheRecordsOfItsKeyOnce(t *testing.T) {
	const records, members = 500, 50
	h := newHotKey(t)
	h.write(h.holder)
	for i := range uint64(records) {
		h.given(write(1000+2*i, 1001+2*i, "c", "1"))
	}
	h.clock = 5000
	h.holder, _ = h.begin("", addOf(3000, "c", 1))
	for i := range uint64(members) {
		h.send(addOf(100+i, "c", 1))
	}
	h.write(h.holder)
	h.fetch()
	steps := 0
	head := h.tasks[0]
	head.Execute(t.Context(), stepCounter{h.snapshot(), &steps}, nil, time.Time{})
	require.Len(t, head.Result.Writes, members)
	require.Less(t, steps, 2*records)
}

type stepCounter struct {
	storage.Snapshot
	steps *int
}

func (s stepCounter) NewIterator(cf engine.CF, opts engine.IterOptions) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIterator(cf, opts)
	return countedSteps{it, s.steps}, err
}

type countedSteps struct {
	engine.Iterator
	steps *int
}

func (i countedSteps) Next() bool {
	*i.steps++
	return i.Iterator.Next()
}

// T30: a reader whose clock is ahead makes a bill wait for the scheduler. Meanwhile a batch changes the price
// that the bill has read, at a lower timestamp than the bill gets.
func TestAValidationWaitsForABatchThatOvertakesIt(t *testing.T) {
	price := keyrange.Range{Start: b("p"), End: b("q")}
	for name, read := range map[string]atomicpb.Request{
		"key": {Keys: [][]byte{b("price")}}, "range": {Ranges: []keyrange.Range{price}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHotKey(t)
			h.send(getAtVersion("bill", 900))
			read.Start, read.ReadAt, read.Writes = 20, 20, []atomicpb.Write{{Key: b("bill"), Value: b("old price")}}
			h.send(atomicOf(read), addOf(21, "c", 1), atomicOf(atomicpb.Request{Start: 22, Writes: []atomicpb.Write{
				{Op: atomicpb.Add, Key: b("c"), By: 1}, {Key: b("price"), Value: b("new")},
			}}))
			h.write(h.holder)
			h.fetch()
			h.answer(200)
			require.Equal(t, []string{"read ", "price Optimistic", "at 101", "at 102"}, h.finish())
		})
	}
}

// An order across regions locks a busy counter for a moment. It may be younger than the additions that wait.
func TestMembersThatMeetALockBatchAgain(t *testing.T) {
	for _, order := range []uint64{15, 90} {
		h := newHotKey(t)
		h.send(prewriteOf(order, put("c", "7")))
		for i := range uint64(50) {
			h.send(addOf(20+i, "c", 1))
		}
		h.send(commitOf(order, 95, "c"))
		h.write(h.holder)
		h.finish()
		require.Equal(t, "57", h.valueAt(1000))
		require.Equal(t, 4, h.entries, "the lock, its commit, one addition alone, and one batch")
	}
}

func TestMembersBatchAgainAfterTheirHeadHasGivenUp(t *testing.T) {
	h := newHotKey(t)
	for i := range uint64(20) {
		h.send(addOf(20+i, "c", 1))
	}
	h.write(h.holder)
	h.steps[h.tasks[0]] = h.x.GiveUp(h.tasks[0], context.Canceled)
	h.finish()
	require.Equal(t, "20", h.valueAt(1000))
	require.Equal(t, 2, h.entries, "the first member finds the latch free, and the others share an entry")
}
