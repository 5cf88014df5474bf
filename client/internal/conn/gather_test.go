package conn

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// recorded is a stream that notes the number of commands in each of its messages.
type recorded struct {
	grpc.ClientStream
	t     *testing.T
	st    *stream
	sizes chan int
}

// newRecorded returns a stream whose store has reported a load, and has not answered n requests.
func newRecorded(t *testing.T, load uint64, n int, req keyclient.Request) *recorded {
	r := &recorded{t: t, st: newStream(t.Context(), nil), sizes: make(chan int, 16)}
	r.ask(n, req)
	r.st.deliver(&incoming{load: load})
	go r.st.send(r)
	<-r.sizes
	return r
}

func (r *recorded) SendMsg(m any) error {
	r.sizes <- m.(*outgoing).commands
	return nil
}

func (r *recorded) ask(n int, req keyclient.Request) {
	for range n {
		require.NoError(r.t, r.st.enqueue(1, req, &waiter{done: make(chan struct{}, 1)}))
		synctest.Wait()
	}
}

func (r *recorded) requireMessage(commands int, after time.Duration) {
	began := time.Now()
	require.Equal(r.t, commands, <-r.sizes)
	require.Equal(r.t, after, time.Since(began))
}

func TestWhatEndsTheWaitOfARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		get := &kvrpcpb.GetRequest{}
		waiting := func() *recorded {
			r := newRecorded(t, atomicpb.ShortOfCPU, manyReads, get)
			r.ask(1, get)
			require.Empty(t, r.sizes)
			return r
		}
		waiting().requireMessage(1, maxGatherWait)

		r := waiting()
		r.ask(3, get)
		r.requireMessage(4, 0)

		r = waiting()
		r.ask(1, &kvrpcpb.PrewriteRequest{})
		r.requireMessage(2, 0)

		r = waiting()
		r.st.deliver(&incoming{load: atomicpb.ShortOfCPU, ids: []uint64{1, 2}, answers: make([]answer, 2)})
		r.requireMessage(1, 0)
	})
}

func TestWhenNoReadWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		get := &kvrpcpb.GetRequest{}
		withSpareCPU := newRecorded(t, 0, manyReads, get)
		besideFewReads := newRecorded(t, atomicpb.ShortOfCPU, manyReads-2, get)
		besideWrites := newRecorded(t, atomicpb.ShortOfCPU, manyReads, &kvrpcpb.PrewriteRequest{})
		for _, r := range []*recorded{withSpareCPU, besideFewReads, besideWrites} {
			r.ask(1, get)
			r.requireMessage(1, 0)
		}
	})
}

func TestAnUnansweredWriteRaisesTheLimitOfReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		get := &kvrpcpb.GetRequest{}
		besideAWrite := func(reads int) *recorded {
			r := newRecorded(t, atomicpb.ShortOfCPU, reads, get)
			r.ask(1, &kvrpcpb.PrewriteRequest{})
			r.requireMessage(1, 0)
			return r
		}
		r := besideAWrite(manyReads)
		r.ask(1, get)
		r.requireMessage(1, 0)

		r.st.deliver(&incoming{load: atomicpb.ShortOfCPU, ids: []uint64{manyReads + 1}, answers: make([]answer, 1)})
		r.ask(1, get)
		r.requireMessage(1, maxGatherWait)

		r = besideAWrite(2 * manyReads)
		r.ask(1, get)
		r.requireMessage(1, maxGatherWait)
	})
}

func TestReadsAreGatheredBesideAWave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		get := &kvrpcpb.GetRequest{}
		r := newRecorded(t, atomicpb.ShortOfCPU, manyReads, get)
		require.NoError(t, r.st.enqueue(1, &kvrpcpb.PrewriteRequest{}, &waiter{done: make(chan struct{}, 1), held: true}))
		r.ask(1, get)
		r.requireMessage(1, maxGatherWait)
	})
}
