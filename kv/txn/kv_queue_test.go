package txn

import (
	"context"
	"fmt"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
	"github.com/shoal-kv/shoal/proto/region"
)

// queueing is a store whose key c is a user's lock. It is held at first.
type queueing struct {
	*leading
	waiters map[uint64]*request.Task
	ts      uint64
	// forUpdate makes c a hot key instead.
	forUpdate bool
}

func newQueueing(t *testing.T, tickets ...uint64) *queueing {
	s := &queueing{leading: synced(t).caching().timed(), waiters: make(map[uint64]*request.Task), ts: 10}
	s.take()
	for _, ticket := range tickets {
		s.wait(ticket)
	}
	return s
}

func (s *queueing) request(ticket uint64, action atomicpb.QueueAction) *kvrpcpb.RawCoprocessorRequest {
	q := atomicpb.QueueRequest{Key: b("c"), Ticket: ticket, Action: action, ForUpdate: s.forUpdate}
	return &kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.QueueName, Data: q.Encode()}
}

func queueAnswer(resp request.Response) atomicpb.QueueAnswer {
	return atomicpb.DecodeQueueAnswer(resp.(*kvrpcpb.RawCoprocessorResponse).Data)
}

func (s *queueing) send(ticket uint64, action atomicpb.QueueAction) atomicpb.QueueAnswer {
	return queueAnswer(s.run(s.request(ticket, action)))
}

func (s *queueing) wait(ticket uint64) {
	task, step := s.begin(fmt.Sprint(ticket), s.request(ticket, atomicpb.Wait))
	require.Equal(s.t, request.Wait, step)
	s.waiters[ticket] = task
}

func (s *queueing) change(op atomicpb.Op, value string) request.Request {
	s.ts += 10
	return atomicOf(atomicpb.Request{Start: s.ts, Writes: []atomicpb.Write{{Op: op, Key: b("c"), Value: b(value)}}})
}

func (s *queueing) take()    { s.run(s.change(atomicpb.Put, "holder")) }
func (s *queueing) release() { s.run(s.change(atomicpb.Delete, "")) }

// answered checks that exactly these waiters have been woken since its last call.
func (s *queueing) answered(want atomicpb.QueueAnswer, tickets ...uint64) {
	var names []string
	for _, ticket := range tickets {
		names = append(names, fmt.Sprint(ticket))
	}
	require.Equal(s.t, names, s.woken)
	for _, ticket := range tickets {
		require.Equal(s.t, want, queueAnswer(s.waiters[ticket].Result.Response))
	}
	s.woken = nil
}

func TestEachReleaseWakesTheLeastTicket(t *testing.T) {
	s := newQueueing(t, 3, 1, 2)
	for _, next := range []uint64{1, 2, 3} {
		s.release()
		s.answered(atomicpb.Turn, next)
		s.release()
		require.Equal(t, atomicpb.NotYet, s.send(9, atomicpb.Ask), "the former holder must not overtake")
		s.take()
		s.answered(atomicpb.Turn)
	}
	s.release()
	require.Equal(t, atomicpb.Turn, s.send(9, atomicpb.Wait))
	require.Equal(t, atomicpb.Turn, s.send(8, atomicpb.Wait), "a lock without waiters has no queue")
}

func TestOnlyACommittedDeletionWakesAWaiter(t *testing.T) {
	s := newQueueing(t, 1)
	s.runAll(prewriteOf(30, put("c", "")), rollbacks(30, "c"), prewriteOf(40, put("c", "")))
	s.answered(atomicpb.Turn)
	s.run(commitOf(40, 42, "c"))
	s.answered(atomicpb.Turn, 1)
}

func TestAWaiterKeepsItsPositionAfterARejectedDeletion(t *testing.T) {
	s := newQueueing(t, 1, 2)
	deletion, step := s.ready(s.change(atomicpb.Delete, ""))
	require.Equal(t, request.Write, step)
	s.answered(atomicpb.Turn, 1) // before raft has replicated the deletion
	s.x.Written(deletion, &region.StoppedError{})
	s.wait(1)
	s.release()
	s.answered(atomicpb.Turn, 1)
}

func TestATurnPassesOn(t *testing.T) {
	s := newQueueing(t, 1, 2, 3, 4)
	require.Equal(t, request.Answer, s.x.GiveUp(s.waiters[1], context.Canceled))
	s.send(2, atomicpb.Leave)
	s.answered(atomicpb.NotYet, 2)
	s.release()
	s.answered(atomicpb.Turn, 3)
	s.send(3, atomicpb.Leave)
	s.answered(atomicpb.Turn, 4)

	s.pass(request.QueueTimeout / 2) // 4 has died
	s.wait(5)
	s.pass(request.QueueTimeout / 2)
	s.answered(atomicpb.Turn, 5)
}

func TestAWaiterRepairsALostWakeUp(t *testing.T) {
	s := newQueueing(t, 1)
	s.pass(request.QueueTimeout / 2)
	s.wait(2)
	s.do(write(30, 32, "c", "")...) // another leader deletes the key
	s.term++
	s.pass(request.QueueTimeout / 2)
	s.answered(atomicpb.NotYet, 1)
	require.Equal(t, atomicpb.Turn, s.send(1, atomicpb.Wait))
	require.Equal(t, atomicpb.NotYet, s.send(3, atomicpb.Ask))
}

func TestEachWriteOfAHotKeyPassesTheTurnOn(t *testing.T) {
	s := newQueueing(t, 9) // the waiter for the lock has its own queue
	s.forUpdate = true
	require.Equal(t, atomicpb.Turn, s.send(4, atomicpb.Wait))
	for _, ticket := range []uint64{3, 1, 2} {
		s.wait(ticket)
	}
	s.run(s.update(atomicpb.Put))
	s.answered(atomicpb.Turn, 1)
	s.send(1, atomicpb.Leave)
	s.answered(atomicpb.Turn, 2)
	s.run(s.update(atomicpb.Delete))
	s.answered(atomicpb.Turn, 9, 3)
}

// update returns the commit of a transaction that has read c.
func (s *queueing) update(op atomicpb.Op) request.Request {
	s.ts += 10
	w := atomicpb.Write{Op: op, Key: b("c"), Value: b("1"), Read: true}
	return atomicOf(atomicpb.Request{Start: s.ts, ReadAt: s.ts, Writes: []atomicpb.Write{w}})
}

func TestBlindWritesYieldToATurn(t *testing.T) {
	begin := func(t *testing.T) (s *queueing, blind *request.Task) {
		s = newQueueing(t)
		s.forUpdate = true
		require.Equal(t, atomicpb.Turn, s.send(1, atomicpb.Wait))
		blind, step := s.begin("blind", s.change(atomicpb.Put, "2"))
		require.Equal(t, request.Wait, step)
		return s, blind
	}
	t.Run("until its holder writes, and only once", func(t *testing.T) {
		s, blind := begin(t)
		s.wait(2)
		s.ts += 100
		s.run(s.update(atomicpb.Put))
		s.answer(s.ts + 5)
		require.Equal(t, []string{"2", "blind"}, s.woken)
		s.wait(3)
		require.Equal(t, request.Write, s.read(blind, request.Read))
		s.woken = nil
		s.write(blind)
		require.Empty(t, s.woken, "a blind write does not end a turn")
	})
	t.Run("also if its holder tries again", func(t *testing.T) {
		s, _ := begin(t)
		require.Equal(t, atomicpb.Turn, s.send(1, atomicpb.Wait))
		require.Empty(t, s.woken)
		s.send(1, atomicpb.Leave)
		require.Equal(t, []string{"blind"}, s.woken)
	})
	t.Run("but not for long", func(t *testing.T) {
		s, _ := begin(t)
		s.pass(request.QueueTimeout / 5)
		require.Equal(t, []string{"blind"}, s.woken)
	})
	t.Run("unless their callers give up", func(t *testing.T) {
		s, blind := begin(t)
		s.x.GiveUp(blind, context.Canceled)
		s.pass(request.QueueTimeout)
		require.Empty(t, s.woken)
		require.Zero(t, s.x.Holding())
	})
}

func TestTheQueuesHaveALimit(t *testing.T) {
	s := newQueueing(t)
	for ticket := range uint64(63) {
		s.wait(ticket + 1)
	}
	require.Equal(t, atomicpb.NotQueued, s.send(64, atomicpb.Wait))
	s.x.Stop()
	require.Len(t, s.woken, 63)
	require.NotNil(t, s.waiters[1].Result.Response.GetRegionError())
}

func TestAQueueCommandIsChecked(t *testing.T) {
	s := newQueueing(t)
	for text, req := range map[string]*kvrpcpb.RawCoprocessorRequest{
		"needs a key and a ticket": s.request(0, atomicpb.Ask), "cannot be decoded": s.request(1, atomicpb.Leave+1),
	} {
		require.Contains(t, s.run(req).(*kvrpcpb.RawCoprocessorResponse).Error, text)
	}
	require.Equal(t, 1, newTask(s.rules, s.request(1, atomicpb.Ask)).Uses.Changes, "it needs the grant of a write")
}
