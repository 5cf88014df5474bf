package conn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

var (
	toStore   = &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: 1}}
	aGet      = &kvrpcpb.GetRequest{Context: toStore}
	aPrewrite = &kvrpcpb.PrewriteRequest{Context: toStore}
	aCommit   = &kvrpcpb.CommitRequest{Context: toStore}
)

// recorded is a connection to one store that notes the IDs in each message. Requests get IDs from 1.
type recorded struct {
	grpc.ClientStream
	t        *testing.T
	conn     *Conn
	st       *stream
	messages chan []uint64
}

func newRecorded(t *testing.T) *recorded {
	return addRecorded(t, &Conn{life: t.Context(), writes: stage{longest: maxWriteWait}}, 1)
}

func addRecorded(t *testing.T, c *Conn, id uint64) *recorded {
	r := &recorded{t: t, conn: c, st: newStream(t.Context(), &c.writes, nil), messages: make(chan []uint64, 16)}
	s := new(store)
	s.open.Store(r.st)
	r.conn.stores.Store(id, s)
	go r.st.send(r)
	r.requireMessage(0, 0) // the ping
	return r
}

func (r *recorded) SendMsg(m any) error {
	var decoded tikvpb.BatchCommandsRequest
	err := decoded.Unmarshal(m.(*outgoing).data)
	r.messages <- decoded.RequestIds
	return err
}

// ask begins one exchange.
func (r *recorded) ask(ctx context.Context, requests ...keyclient.Request) {
	var calls []keyclient.Call
	for _, req := range requests {
		calls = append(calls, keyclient.Call{Request: req})
	}
	go r.conn.Exchange(ctx, calls)
	synctest.Wait()
}

func (r *recorded) answer(ids ...uint64) {
	r.st.deliver(&incoming{ids: ids, answers: make([]answer, len(ids))})
	synctest.Wait()
}

func (r *recorded) requireMessage(after time.Duration, ids ...uint64) {
	r.t.Helper()
	began := time.Now()
	require.Equal(r.t, ids, <-r.messages)
	require.Equal(r.t, after, time.Since(began))
}

func TestTheNextBatchLeavesAtTheFirstAnswerOrAtItsLimit(t *testing.T) {
	for req, limit := range map[keyclient.Request]time.Duration{
		aGet: maxReadWait, aPrewrite: 2 * waitPerRequest, aCommit: 2 * waitPerRequest,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRecorded(t)
			r.ask(t.Context(), req, req)
			r.requireMessage(0, 1, 2)
			r.ask(t.Context(), req)
			r.ask(t.Context(), req)
			require.Empty(t, r.messages)
			r.answer(2)
			r.requireMessage(0, 3, 4)

			r.ask(t.Context(), req)
			r.answer(1) // of an earlier batch
			r.requireMessage(limit, 5)

			r.answer(5)
			r.ask(t.Context(), req)
			r.requireMessage(0, 6)
		})
	}
}

func TestTheNextWritesWaitBrieflyForTheAnsweredCallers(t *testing.T) {
	const took = 3 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		write := func(callers int) {
			for range callers {
				r.ask(t.Context(), aPrewrite)
			}
		}
		for id := range uint64(2) {
			r.ask(t.Context(), aPrewrite, aPrewrite)
			r.requireMessage(0, 2*id+1, 2*id+2) // a lone caller waits for no other
			<-time.After(took)
			r.answer(2*id+1, 2*id+2)
		}
		write(4)
		r.requireMessage(0, 5)
		r.answer(5)
		r.requireMessage(0, 6, 7, 8)

		write(1)
		<-time.After(took)
		r.answer(6, 7, 8)
		write(1)
		require.Empty(t, r.messages)
		write(1)
		r.requireMessage(0, 9, 10, 11)

		write(1)
		<-time.After(took)
		r.answer(9, 10, 11)
		r.requireMessage(took/returnDivisor, 12) // these callers have not returned
	})
}

func TestAWriteWaitsForNoUnlockAndOthersWaitForNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		large := &kvrpcpb.RawPutRequest{Context: toStore, Value: make([]byte, smallBytes)}
		for i, req := range []keyclient.Request{aCommit, aPrewrite, aGet, large, large} {
			r.ask(t.Context(), req)
			r.requireMessage(0, uint64(i+1))
		}
	})
}

func TestUnlocksLeaveWithTheNextWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		for _, req := range []keyclient.Request{aPrewrite, aCommit, aPrewrite} {
			r.ask(t.Context(), req)
		}
		r.requireMessage(0, 1)
		r.answer(1)
		r.requireMessage(0, 2, 3)
	})
}

func TestWritesWaitForEachStoreUnlessItIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := newRecorded(t)
		second := addRecorded(t, first.conn, 2)
		other := &kvrpcpb.PrewriteRequest{Context: &kvrpcpb.Context{Peer: &metapb.Peer{StoreId: 2}}}
		toBoth := func() { first.ask(t.Context(), aPrewrite, other) }
		toBoth()
		toBoth()
		first.requireMessage(0, 1)
		first.answer(1)
		first.requireMessage(2*waitPerRequest, 2)

		first.answer(2)
		<-time.After(maxWriteWait)
		toBoth()
		first.requireMessage(0, 3)
		toBoth()
		first.answer(3)
		first.requireMessage(0, 4)

		second.answer(1) // late
		toBoth()
		first.answer(4)
		first.requireMessage(0, 5)
		second.answer(5) // at once
		toBoth()
		first.answer(5)
		first.requireMessage(0, 6)
		toBoth()
		first.answer(6)
		require.Empty(t, first.messages, "the second store is awaited again")
		second.answer(6)
		first.requireMessage(0, 7)
	})
}

func TestACallerThatGivesUpDelaysNoBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		ctx, giveUp := context.WithCancel(t.Context())
		r.ask(ctx, aPrewrite)
		r.requireMessage(0, 1)
		r.ask(t.Context(), aPrewrite)
		giveUp()
		r.requireMessage(0, 2)
	})
}

// No waiter would be left to end the wait of the next batch.
func TestABatchWhoseCallersHaveLeftDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		ctx, giveUp := context.WithCancel(t.Context())
		r.ask(t.Context(), aPrewrite)
		r.requireMessage(0, 1)
		r.ask(ctx, aPrewrite)
		giveUp()
		synctest.Wait()
		r.answer(1)
		r.requireMessage(0, 2)
		r.ask(t.Context(), aPrewrite)
		r.requireMessage(0, 3)
	})
}

func TestKindsOfRequests(t *testing.T) {
	for req, want := range map[keyclient.Request]kind{
		&kvrpcpb.BatchGetRequest{}:                                   read,
		&kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.Name}:      write,
		&kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.QueueName}: direct,
		&kvrpcpb.BatchRollbackRequest{}:                              unlock,
		&kvrpcpb.ResolveLockRequest{}:                                unlock,
		&kvrpcpb.CheckTxnStatusRequest{}:                             direct,
	} {
		require.Equal(t, want, kindOf([]keyclient.Call{{Request: req}}), "%T", req)
	}
}
