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
	r := &recorded{t: t, conn: &Conn{life: t.Context()}, st: newStream(t.Context(), nil)}
	r.messages = make(chan []uint64, 16)
	s := new(store)
	s.open.Store(r.st)
	r.conn.stores.Store(uint64(1), s)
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
		aGet: maxReadWait, aPrewrite: maxWriteWait, aCommit: maxWriteWait,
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

func TestNoOtherKindWaitsForAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		large := &kvrpcpb.RawPutRequest{Context: toStore, Value: make([]byte, smallBytes)}
		for i, req := range []keyclient.Request{aPrewrite, aCommit, aGet, large, large} {
			r.ask(t.Context(), req)
			r.requireMessage(0, uint64(i+1))
		}
	})
}

func TestBatchesThatAreDueTogetherShareAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorded(t)
		for _, req := range []keyclient.Request{aPrewrite, aCommit, aPrewrite, aCommit} {
			r.ask(t.Context(), req)
		}
		r.requireMessage(0, 1)
		r.requireMessage(0, 2)
		r.answer(1, 2)
		r.requireMessage(0, 3, 4)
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
