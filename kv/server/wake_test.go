package server

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

func queueCmd(ticket uint64, action atomicpb.QueueAction) *streamRequest {
	q := atomicpb.QueueRequest{Key: []byte("stock"), Ticket: ticket, Action: action, ForUpdate: true}
	return &streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawCoprocessor{
		RawCoprocessor: &kvrpcpb.RawCoprocessorRequest{CoprName: atomicpb.QueueName, Data: q.Encode()},
	}}
}

// T33: a function that gives up leaves its turn in the background, so its Leave may follow the Wait of the
// next call within one message. Later requests reuse the memory of that Wait.
func TestAWaiterIsWokenByItsOwnMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, conn := startInBubble(t, newStandalone(t, memdb.New()), Dependencies{})
		c := newBatchClient(t, conn)
		turn := atomicpb.Turn.Encode()
		require.Equal(t, turn, c.ask(queueCmd(1, atomicpb.Wait))[1].GetRawCoprocessor().Data)
		for ticket := uint64(2); ticket < 100; ticket++ {
			got := c.ask(queueCmd(ticket, atomicpb.Wait), queueCmd(ticket-1, atomicpb.Leave))
			require.Equal(t, turn, got[1].GetRawCoprocessor().Data)
		}
	})
}

func TestAProbeNeedsTheExecutorAndHeartbeatsDoNot(t *testing.T) {
	s := NewServer(newStandalone(t, memdb.New()), Dependencies{})
	probed := make(chan struct{})
	s.executor.tell(func(*request.Executor) {
		go func() {
			s.Probe(t.Context())
			close(probed)
		}()
		s.ExpiredLockOwner()
		s.Activity()
		for range 1000 {
			runtime.Gosched()
		}
		select {
		case <-probed:
			t.Error("the probe has passed an executor that hangs")
		default:
		}
	})
	<-probed
	require.Zero(t, s.metrics.points(), "a probe is no client's request")
}

// A client takes the answer to its ping for a sign that the store serves.
func TestAStuckServerAnswersNoPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conn := startInBubble(t, newStandalone(t, memdb.New()), Dependencies{})
		g.server.SetStuck(true)
		health, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
		require.NoError(t, err)
		require.Equal(t, healthpb.HealthCheckResponse_NOT_SERVING, health.Status)

		began := time.Now()
		time.AfterFunc(5*time.Second, func() { g.server.SetStuck(false) })
		newBatchClient(t, conn).ask(emptyCmd(1, 0))
		require.GreaterOrEqual(t, time.Since(began), 5*time.Second)
	})
}
