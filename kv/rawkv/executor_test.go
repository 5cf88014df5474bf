package rawkv

import (
	"context"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/proto/region"
)

// woken records the steps of tasks that an executor has woken, in order.
type woken struct {
	names []string
	steps []request.Step
}

// task returns a task whose wake-up is recorded by its name.
func (w *woken) task(name string, req request.Request) *request.Task {
	t := newTask(withTTL, req, at(100))
	t.Wake = func(step request.Step) { w.names, w.steps = append(w.names, name), append(w.steps, step) }
	return t
}

func swapOf(key string) *kvrpcpb.RawCASRequest {
	return &kvrpcpb.RawCASRequest{Key: b(key), PreviousNotExist: true, Value: b("v"), Ttl: 9}
}

func latchedPut(key string) *kvrpcpb.RawPutRequest {
	return &kvrpcpb.RawPutRequest{Key: b(key), ForCas: true}
}

// A swap goes through all steps. It keeps its latch until its write has ended, and then the next one reads.
func TestOrderOfSteps(t *testing.T) {
	x, w := request.NewExecutor(64, 8), &woken{}
	first, second, put := w.task("first", swapOf("c")), w.task("second", swapOf("c")), w.task("put", latchedPut("c"))
	require.Equal(t, request.Read, x.Start(first))
	require.Equal(t, request.Wait, x.Start(second))
	require.Equal(t, request.Wait, x.Start(put))
	require.Equal(t, request.Read, x.Start(w.task("other", swapOf("d"))), "another key")
	first.Execute(context.Background(), snapshotOf(t), nil, at(200))
	require.Equal(t, request.Write, x.Executed(first))
	require.Equal(t, uint64(7), first.Term, "the snapshot's term")
	require.Equal(t, modify(storage.Put, "c", until(209, "v")), first.Result.Writes,
		"the value lives from the decision on, not from the request's arrival")
	require.Empty(t, w.names)
	require.Equal(t, 2, x.Holding())
	require.Equal(t, request.Answer, x.Written(first, nil))
	require.True(t, first.Result.Response.(*kvrpcpb.RawCASResponse).Succeed)
	require.Equal(t, &woken{[]string{"second"}, []request.Step{request.Read}}, w, "in the order of their arrival")

	// A swap that writes nothing ends at once, and then the put, which reads nothing, may write.
	second.Execute(context.Background(), snapshotOf(t, "c", until(0, "v")), nil, at(200))
	require.Equal(t, request.Answer, x.Executed(second))
	require.False(t, second.Result.Response.(*kvrpcpb.RawCASResponse).Succeed)
	require.Equal(t, &woken{[]string{"second", "put"}, []request.Step{request.Read, request.Write}}, w)
	require.Zero(t, put.Term, "any")
	require.Equal(t, request.Answer, x.Written(put, nil))
	require.Equal(t, 1, x.Holding())
}

// The deletion of a range waits for an earlier swap of one of its keys, and a later swap waits for it.
func TestARangeIsNotDeletedWithinASwap(t *testing.T) {
	x, w := request.NewExecutor(1<<16, 8), &woken{}
	deletion := func() *request.Task {
		return w.task("deletion", &kvrpcpb.RawDeleteRangeRequest{StartKey: b("b"), EndKey: b("e")})
	}
	earlier, first, later := w.task("earlier", swapOf("c")), deletion(), w.task("later", swapOf("d"))
	require.Equal(t, request.Read, x.Start(earlier))
	require.Equal(t, request.Wait, x.Start(first))
	earlier.Execute(context.Background(), snapshotOf(t), nil, at(100))
	require.Equal(t, request.Write, x.Executed(earlier))
	require.Empty(t, w.names)
	require.Equal(t, request.Answer, x.Written(earlier, nil))

	require.Equal(t, request.Wait, x.Start(later))
	require.Equal(t, request.Read, x.Start(w.task("outside", swapOf("e"))))
	require.Equal(t, request.Answer, x.Written(first, nil))
	require.Equal(t, &woken{[]string{"deletion", "later"}, []request.Step{request.Write, request.Read}}, w)

	last := w.task("last", swapOf("c"))
	require.Equal(t, request.Read, x.Start(last), "swaps share no latch after the deletion")
	x.GiveUp(later, context.Canceled)
	x.GiveUp(last, context.Canceled)
	require.Equal(t, request.Write, x.Start(deletion()), "it does not wait for the swap outside")
}

// Blind writes and reads use no latch, even while another task holds it.
func TestCommandsWithoutLatches(t *testing.T) {
	x, w := request.NewExecutor(1, 0), &woken{}
	require.Equal(t, request.Read, x.Start(w.task("", swapOf("c"))))
	put, get := w.task("", &kvrpcpb.RawPutRequest{Key: b("c")}), w.task("", &kvrpcpb.RawGetRequest{Key: b("c")})
	require.Equal(t, request.Write, x.Start(put))
	require.Equal(t, request.Answer, x.Written(put, nil))
	require.Equal(t, &kvrpcpb.RawPutResponse{}, put.Result.Response)
	require.Equal(t, request.Read, x.Start(get))
	get.Execute(context.Background(), nil, &region.NotLeaderError{RegionID: 3}, time.Time{})
	require.Equal(t, request.Answer, x.Executed(get))
	require.Equal(t, uint64(3), get.Result.Response.GetRegionError().NotLeader.RegionId)
	require.Equal(t, 1, x.Holding())
}

// An invalid request is rejected before it waits for a latch.
func TestBadRequestDoesNotWait(t *testing.T) {
	x, w := request.NewExecutor(1, 8), &woken{}
	require.Equal(t, request.Read, x.Start(w.task("", swapOf("c"))))
	bad, old := w.task("", &kvrpcpb.RawCASRequest{Cf: "raft"}), swapOf("c")
	require.Equal(t, request.Answer, x.Start(bad))
	require.Contains(t, bad.Failure.Text, "unknown column family")
	old.Context = &kvrpcpb.Context{ApiVersion: kvrpcpb.APIVersion_V1TTL}
	refused := w.task("", old)
	require.Equal(t, request.Answer, x.Start(refused))
	require.Contains(t, refused.Result.Response.(*kvrpcpb.RawCASResponse).Error, "api version")
}

// A caller that gives up while it waits leaves the queue. Its request has done nothing, so the client may
// repeat it.
func TestGivingUpWhileWaiting(t *testing.T) {
	x, w := request.NewExecutor(64, 8), &woken{}
	holder, waits, next := w.task("", swapOf("c")), w.task("gone", swapOf("c")), w.task("next", swapOf("c"))
	require.Equal(t, []request.Step{request.Read, request.Wait, request.Wait},
		[]request.Step{x.Start(holder), x.Start(waits), x.Start(next)})
	require.Equal(t, request.Answer, x.GiveUp(waits, context.DeadlineExceeded))
	require.Equal(t, errtext.DeadlineExceeded, waits.Result.Response.GetRegionError().Message)
	require.Equal(t, request.Answer, x.GiveUp(holder, context.Canceled), "it has not written yet")
	require.Equal(t, &woken{[]string{"next"}, []request.Step{request.Read}}, w)
	require.Equal(t, 1, x.Holding())
	require.Equal(t, request.Wait, x.Executed(holder), "a snapshot that comes too late changes nothing")
}

// A caller that gives up during its write gets an undetermined outcome, and its latches stay until the write
// has ended.
func TestGivingUpWhileWriting(t *testing.T) {
	x, w := request.NewExecutor(64, 8), &woken{}
	swap, next := w.task("", swapOf("c")), w.task("next", latchedPut("c"))
	require.Equal(t, []request.Step{request.Read, request.Wait}, []request.Step{x.Start(swap), x.Start(next)})
	swap.Execute(context.Background(), snapshotOf(t), nil, at(100))
	require.Equal(t, request.Write, x.Executed(swap))
	require.Equal(t, request.Answer, x.GiveUp(swap, context.DeadlineExceeded))
	require.Equal(t, &kvrpcpb.RawCASResponse{Error: region.ErrUndetermined.Error()}, swap.Result.Response)
	require.Empty(t, w.names)
	require.Equal(t, request.Wait, x.Written(swap, nil), "it has its answer")
	require.Equal(t, []string{"next"}, w.names)

	require.Equal(t, request.Answer, x.Written(next, nil))
	require.Equal(t, request.Answer, x.GiveUp(next, context.Canceled))
	require.Equal(t, &kvrpcpb.RawPutResponse{}, next.Result.Response, "the outcome came first")
}

// An undetermined swap is final for the client, because a repeated one could find the result of the first.
// Other writes may be repeated, and so may a swap that was rejected.
func TestUndeterminedOutcomes(t *testing.T) {
	x, w := request.NewExecutor(64, 8), &woken{}
	for _, tc := range []struct {
		req  request.Request
		err  error
		want request.Response
	}{
		{swapOf("c"), region.ErrUndetermined, &kvrpcpb.RawCASResponse{Error: region.ErrUndetermined.Error()}},
		{
			swapOf("c"), &region.StaleCommandError{RegionID: 3},
			&kvrpcpb.RawCASResponse{RegionError: request.NewFailure(&region.StaleCommandError{RegionID: 3}, 3).Region},
		},
		{
			latchedPut("c"), region.ErrUndetermined,
			&kvrpcpb.RawPutResponse{RegionError: request.NewFailure(region.ErrUndetermined, 3).Region},
		},
	} {
		task := w.task("", tc.req)
		if x.Start(task) == request.Read {
			task.Execute(context.Background(), snapshotOf(t), nil, at(100))
			require.Equal(t, request.Write, x.Executed(task))
		}
		require.Equal(t, request.Answer, x.Written(task, tc.err))
		require.Equal(t, tc.want, task.Result.Response)
	}
	require.Zero(t, x.Holding())
}

// A task that the shell rejects is answered without latches, with the first reason.
func TestRefusedTask(t *testing.T) {
	x, w := request.NewExecutor(1, 8), &woken{}
	task := w.task("", swapOf("c"))
	task.Refuse(&region.StoppedError{StoreID: 1})
	task.Refuse(context.Canceled)
	require.True(t, task.Blind())
	require.Equal(t, request.Answer, x.Start(task))
	require.NotNil(t, task.Result.Response.GetRegionError().NotLeader)
	require.Zero(t, x.Holding())
}

// Only a limited number of tasks may wait for latches.
func TestTooManyWait(t *testing.T) {
	x, w := request.NewExecutor(64, 2), &woken{}
	require.Equal(t, []request.Step{request.Read, request.Wait, request.Wait}, []request.Step{
		x.Start(w.task("", swapOf("c"))), x.Start(w.task("", swapOf("c"))), x.Start(w.task("", swapOf("c"))),
	})
	refused := w.task("", swapOf("c"))
	require.Equal(t, request.Answer, x.Start(refused))
	busy := refused.Result.Response.GetRegionError()
	require.Contains(t, busy.Message, "2 requests wait for keys that others are changing")
	require.NotNil(t, busy.ProposalInMergingMode)
	require.Equal(t, request.Read, x.Start(w.task("", swapOf("d"))), "one that need not wait is served")
}

// Stop answers the waiting tasks, and rejects new ones with latches. A task that holds its latches continues.
func TestStop(t *testing.T) {
	x, w := request.NewExecutor(1, 100), &woken{}
	holder := w.task("holder", swapOf("c"))
	require.Equal(t, request.Read, x.Start(holder))
	var names []string
	var tasks []*request.Task
	for i := range 20 {
		names = append(names, string(rune('a'+i)))
		tasks = append(tasks, w.task(names[i], latchedPut("c")))
		require.Equal(t, request.Wait, x.Start(tasks[i]))
	}
	x.Stop()
	require.Equal(t, names, w.names)
	require.NotNil(t, tasks[3].Result.Response.GetRegionError().NotLeader, "the client goes elsewhere")
	require.Equal(t, request.Answer, x.GiveUp(tasks[3], context.Canceled))
	late := w.task("late", latchedPut("x"))
	require.Equal(t, request.Answer, x.Start(late))
	require.NotNil(t, late.Result.Response.GetRegionError().NotLeader)
	require.Equal(t, request.Write, x.Start(w.task("", &kvrpcpb.RawPutRequest{Key: b("c")})))

	holder.Execute(context.Background(), snapshotOf(t), nil, at(100))
	require.Equal(t, request.Write, x.Executed(holder))
	require.Equal(t, request.Answer, x.Written(holder, nil))
	require.Len(t, w.names, len(names), "each is woken once")
	require.Zero(t, x.Holding())
}

// A task can be started again after it has ended. This is needed for commands that wait, for instance for a
// lock, and then run again. The command keeps no state of its first run.
func TestTaskRunsAgain(t *testing.T) {
	x, w := request.NewExecutor(64, 8), &woken{}
	task := w.task("", swapOf("c"))
	for _, taken := range []bool{true, false} {
		require.Equal(t, request.Read, x.Start(task))
		var pairs []string
		if taken {
			pairs = []string{"c", until(0, "theirs")}
		}
		task.Execute(context.Background(), snapshotOf(t, pairs...), nil, at(100))
		require.Equal(t, map[bool]request.Step{true: request.Answer, false: request.Write}[taken], x.Executed(task))
	}
	require.Equal(t, request.Answer, x.Written(task, nil))
	require.True(t, task.Result.Response.(*kvrpcpb.RawCASResponse).Succeed)
}
