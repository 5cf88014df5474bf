package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/region"
)

// countedSnapshot counts open snapshots.
type countedSnapshot struct {
	storage.Snapshot
	open *atomic.Int32
}

func (s *countedSnapshot) Close() error {
	s.open.Add(-1)
	return s.Snapshot.Close()
}

// lateReads returns a storage whose snapshots wait for the test: each read sends a function to asked, and the
// test calls it to perform the read.
func lateReads(t *testing.T) (s *hooked, asked chan func(), open *atomic.Int32) {
	under := newStandalone(t, memdb.New())
	mustPut(t, under, engine.Default, "k", "v")
	open = new(atomic.Int32)
	asked = make(chan func(), 16)
	s = &hooked{Storage: under}
	s.read = func(_ context.Context, at storage.Target, done func(storage.Snapshot, error)) {
		asked <- func() {
			under.Read(context.Background(), at, func(snap storage.Snapshot, err error) {
				open.Add(1)
				done(&countedSnapshot{Snapshot: snap, open: open}, err)
			})
		}
	}
	return s, asked, open
}

// If a snapshot arrives late, its reads are not performed on the storage's goroutine, and the stream does not
// wait for them.
func TestBatchCommandsLateSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, asked, open := lateReads(t)
		_, conn := startInBubble(t, s, Dependencies{})
		c := newBatchClient(t, conn)
		c.send(1, getCmd(nil, "k"), getCmd(nil, "nope"))
		c.send(3, emptyCmd(9, 0))
		require.Equal(t, uint64(9), c.receive(1)[3].GetEmpty().GetTestId())
		(<-asked)()
		got := c.receive(2)
		require.Equal(t, "v", string(got[1].GetRawGet().Value))
		require.True(t, got[2].GetRawGet().NotFound)
		synctest.Wait()
		require.Zero(t, open.Load())
	})
}

// S25: after max_execution_duration_ms, a read has done nothing, and a write is undetermined. Later outcomes
// are dropped.
func TestBatchCommandsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, asked, open := lateReads(t)
		held := make(chan func(error), 4)
		s.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) { held <- done }
		_, conn := startInBubble(t, s, Dependencies{})
		c := newBatchClient(t, conn)
		hurry := &kvrpcpb.Context{MaxExecutionDurationMs: 1}
		got := c.ask(getCmd(hurry, "k"), putCmd(hurry, "k", "new"))
		require.Equal(t, "Deadline is exceeded", got[1].GetRawGet().RegionError.Message)
		require.NotNil(t, got[1].GetRawGet().RegionError.ServerIsBusy)
		require.NotNil(t, got[2].GetRawPut().RegionError.StaleCommand)

		(<-asked)()
		(<-held)(nil)
		synctest.Wait()
		require.Zero(t, open.Load())
		// No command is answered twice, and the stream still works.
		require.Equal(t, uint64(9), c.ask(emptyCmd(9, 0))[1].GetEmpty().GetTestId())

		// One caller's deadline does not affect a caller with a longer one.
		patient := &kvrpcpb.Context{MaxExecutionDurationMs: uint64(requestTimeout.Milliseconds())}
		c.send(1, putCmd(hurry, "k", "new"), putCmd(patient, "k", "new"))
		require.NotNil(t, c.receive(1)[1].GetRawPut().RegionError.StaleCommand)
		(<-held)(nil)
		(<-held)(nil)
		require.Nil(t, c.receive(1)[2].GetRawPut().RegionError)
	})
}

func TestUnaryDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, asked, open := lateReads(t)
		s.write = func(context.Context, storage.Target, []storage.Modify, func(error)) {} // accepted, never answered
		srv := NewServer(s, Dependencies{})
		hurry := &kvrpcpb.Context{MaxExecutionDurationMs: 1}
		get, err := srv.RawGet(context.Background(), &kvrpcpb.RawGetRequest{Context: hurry, Key: []byte("k")})
		require.NoError(t, err)
		require.Equal(t, "Deadline is exceeded", get.RegionError.Message)
		(<-asked)()
		synctest.Wait()
		require.Zero(t, open.Load())
		put, err := srv.RawPut(context.Background(), &kvrpcpb.RawPutRequest{Context: hurry, Key: []byte("k")})
		require.NoError(t, err)
		require.NotNil(t, put.RegionError.StaleCommand)
	})
}

// When the client disconnects, the storage's context ends, late outcomes are dropped, late snapshots are
// closed, and no goroutine is left.
func TestBatchCommandsCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, asked, open := lateReads(t)
		held := make(chan func(error), 1)
		ended := make(chan struct{})
		s.write = func(ctx context.Context, _ storage.Target, _ []storage.Modify, done func(error)) {
			context.AfterFunc(ctx, func() { close(ended) })
			held <- done
		}
		g, conn := startInBubble(t, s, Dependencies{})
		c := newBatchClient(t, conn)
		c.send(1, putCmd(nil, "k", "v"), getCmd(nil, "k"))
		done, read := <-held, <-asked
		c.cancel()
		<-ended
		g.Stop(context.Background()) // returns only when every handler and receiver has ended
		done(errors.New("too late"))
		read()
		require.Zero(t, open.Load())
	})
}

// If a client does not read, the server stops reading too. So the server's memory is bounded, and no answer
// is lost when the client continues.
func TestBatchCommandsUnreadStaysBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, perMessage, valueSize = 64, 16, 16 << 10
		under := newStandalone(t, memdb.New())
		mustPut(t, under, engine.Default, "big", string(make([]byte, valueSize)))
		var asked atomic.Int64
		s := &hooked{Storage: under}
		s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
			asked.Add(perMessage)
			under.Read(ctx, at, done)
		}
		_, conn := startInBubble(t, s, Dependencies{Limits: Limits{MaxStreamRequests: limit}})
		c := newBatchClient(t, conn)

		const total = 100 * perMessage
		go func() {
			for id := uint64(0); id < total; id += perMessage {
				requests := make([]*streamRequest, perMessage)
				for i := range requests {
					requests[i] = getCmd(nil, "big")
				}
				c.send(id, requests...)
			}
		}()
		// The server accepts a few MiB of the 25 MiB, depending on the flow-control windows and limits, and then
		// stops reading.
		time.Sleep(time.Second)
		require.Positive(t, asked.Load())
		require.Less(t, asked.Load(), int64(total/2))
		require.Len(t, c.receive(total), total)
	})
}

// A region that does not answer does not delay the other regions of the same stream. Its unanswered requests
// are limited in number and size: further ones do not reach the storage, and the client repeats them later.
func TestBatchCommandsRegionThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, hangs = 2 * maxLongReads, 7
		under := newStandalone(t, memdb.New())
		held := make(chan func(error), 2*limit)
		s := &hooked{Storage: under}
		s.write = func(ctx context.Context, at storage.Target, batch []storage.Modify, done func(error)) {
			if at.RegionID == hangs {
				held <- done
				return
			}
			under.Write(ctx, storage.Target{}, 0, batch, done)
		}
		s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
			if at.RegionID == hangs {
				held <- func(err error) { done(nil, err) }
				return
			}
			under.Read(ctx, storage.Target{}, done)
		}
		_, conn := startInBubble(t, s, Dependencies{
			Limits: Limits{MaxStreamRequests: limit, MaxStreamBytes: 2000},
		})
		c := newBatchClient(t, conn)
		there, here := &kvrpcpb.Context{RegionId: hangs}, &kvrpcpb.Context{RegionId: 8}
		refused := func(resp interface{ GetRegionError() *errorpb.Error }) {
			require.NotNil(t, resp.GetRegionError().GetProposalInMergingMode(), resp)
		}
		served := func() { // by the other region
			got := c.ask(putCmd(here, "k", "v"), getCmd(here, "k"), scanCmd(here, "", 1))
			require.Equal(t, &kvrpcpb.RawPutResponse{}, got[1].GetRawPut())
			require.Nil(t, got[2].GetRawGet().RegionError)
			require.Nil(t, got[3].GetRawScan().RegionError)
		}
		for id := range uint64(limit) {
			switch id % 3 {
			case 0:
				c.send(100+id, putCmd(there, "k", "v"))
			case 1:
				c.send(100+id, getCmd(there, "k"))
			case 2:
				c.send(100+id, scanCmd(there, "", 1))
			}
		}
		served()
		got := c.ask(putCmd(there, "k", "v"), getCmd(there, "k"), scanCmd(there, "", 1))
		refused(got[1].GetRawPut())
		refused(got[2].GetRawGet())
		refused(got[3].GetRawScan())
		served()
		for range limit {
			(<-held)(&region.NotLeaderError{})
		}
		c.receive(limit)
		require.Empty(t, held)

		// A write to a region with too many requests waits a moment for room.
		large := string(make([]byte, 1500))
		c.send(100, putCmd(there, "k", large))
		c.send(101, putCmd(there, "k", large))
		synctest.Wait()
		require.Len(t, held, 1)
		(<-held)(nil)
		(<-held)(nil)
		for _, answer := range c.receive(2) {
			require.Equal(t, &kvrpcpb.RawPutResponse{}, answer.GetRawPut())
		}
		c.send(100, putCmd(there, "k", large))
		refused(c.ask(putCmd(there, "k", large))[1].GetRawPut())
		(<-held)(nil)
		require.Equal(t, &kvrpcpb.RawPutResponse{}, c.receive(1)[100].GetRawPut())
	})
}

// An error of the storage must not look like a missing value.
func TestBatchCommandsStorageGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &hooked{}
		s.read = func(_ context.Context, _ storage.Target, done func(storage.Snapshot, error)) {
			done(nil, context.Canceled)
		}
		s.write = func(_ context.Context, _ storage.Target, _ []storage.Modify, done func(error)) {
			done(context.Canceled)
		}
		_, conn := startInBubble(t, s, Dependencies{})
		got := newBatchClient(t, conn).ask(
			getCmd(nil, "k"), scanCmd(nil, "", 10), putCmd(nil, "k", "v"),
			&streamRequest{Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchGet{RawBatchGet: &kvrpcpb.RawBatchGetRequest{}}},
		)
		require.NotNil(t, got[1].GetRawGet().RegionError.GetProposalInMergingMode())
		require.NotNil(t, got[2].GetRawScan().RegionError.GetProposalInMergingMode())
		require.NotNil(t, got[3].GetRawPut().RegionError.GetProposalInMergingMode())
		require.NotNil(t, got[4].GetRawBatchGet().RegionError.GetProposalInMergingMode())
	})
}

// Clients that never send the same Context twice are served like all others.
func TestBatchCommandsManyCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, conn := startInBubble(t, newStandalone(t, memdb.New()), Dependencies{})
		c := newBatchClient(t, conn)
		for i := range 2 {
			var requests []*streamRequest
			for j := range maxCallers {
				in := &kvrpcpb.Context{RegionId: 1, TaskId: uint64(i*maxCallers + j)}
				if j%100 == 0 {
					in.ResourceGroupTag = make([]byte, 2*maxContextSize)
				}
				requests = append(requests, putCmd(in, fmt.Sprint(j), "v"), getCmd(in, "0"))
			}
			for _, cmd := range c.ask(requests...) {
				require.Nil(t, cmd.GetRawPut().GetRegionError())
				require.Nil(t, cmd.GetRawGet().GetRegionError())
			}
		}
	})
}

// A stopping server answers what it has received, then ends the stream with Unavailable. It does not wait for
// the client.
func TestBatchCommandsDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, held := heldWrites(t)
		g, conn := startInBubble(t, s, Dependencies{})
		c, idle := newBatchClient(t, conn), newBatchClient(t, conn)
		idle.ask(emptyCmd(1, 0))
		c.send(1, putCmd(nil, "k", "v"))
		done := <-held
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			g.Stop(context.Background())
		}()
		_, err := idle.stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), err)
		done(nil)
		require.NotNil(t, c.receive(1)[1].GetRawPut())
		_, err = c.stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), err)
		<-stopped
	})
}

// A stream that a client opens while the server stops stays open, and its requests are rejected: if the
// stream were rejected, the client would open it again at once, in a loop.
func TestBatchCommandsLateStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, held := heldWrites(t)
		g, conn := startInBubble(t, s, Dependencies{})
		c := newBatchClient(t, conn)
		c.send(1, putCmd(nil, "k", "v"))
		done := <-held
		g.server.Drain()
		late := newBatchClient(t, conn)
		for range 2 {
			got := late.ask(putCmd(nil, "k", "v"), getCmd(nil, "k"), scanCmd(nil, "", 1), &streamRequest{
				Cmd: &tikvpb.BatchCommandsRequest_Request_RawBatchPut{RawBatchPut: &kvrpcpb.RawBatchPutRequest{}},
			})
			require.NotNil(t, got[1].GetRawPut().GetRegionError().GetNotLeader())
			require.NotNil(t, got[2].GetRawGet().GetRegionError().GetNotLeader())
			require.NotNil(t, got[3].GetRawScan().GetRegionError().GetNotLeader())
			require.NotNil(t, got[4].GetRawBatchPut().GetRegionError().GetNotLeader())
		}
		done(nil)
		require.Equal(t, &kvrpcpb.RawPutResponse{}, c.receive(1)[1].GetRawPut())
		g.server.Wait()
		require.NotNil(t, late.ask(getCmd(nil, "k"))[1].GetRawGet().RegionError, "the connection is still open")
		g.Stop(context.Background())
		_, err := late.stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), err)
	})
}

// A write without an outcome does not prevent the server from stopping.
func TestBatchCommandsDrainTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, held := heldWrites(t)
		g, conn := startInBubble(t, s, Dependencies{
			Limits: Limits{DrainTimeout: time.Millisecond},
		})
		c := newBatchClient(t, conn)
		c.send(1, putCmd(nil, "k", "v"))
		done := <-held
		g.Stop(context.Background())
		_, err := c.stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err), err)
		done(nil)
	})
}

// A client that does not read does not prevent the server from stopping either: the server breaks its stream
// although some answers are not sent.
func TestBatchCommandsDrainUnread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		under := newStandalone(t, memdb.New())
		mustPut(t, under, engine.Default, "big", string(make([]byte, 8<<20))) // more than both flow-control windows
		asked := make(chan struct{}, 4)
		s := &hooked{Storage: under}
		s.read = func(ctx context.Context, at storage.Target, done func(storage.Snapshot, error)) {
			under.Read(ctx, at, done)
			asked <- struct{}{}
		}
		g, conn := startInBubble(t, s, Dependencies{
			Limits: Limits{DrainTimeout: time.Millisecond},
		})
		c := newBatchClient(t, conn)
		c.send(1, getCmd(nil, "big"), getCmd(nil, "big"))
		c.send(3, scanCmd(nil, "", 1))
		<-asked
		g.server.Drain()
		g.server.Wait()
		var err error
		for err == nil { // the client can still read what was sent before
			_, err = c.stream.Recv()
		}
		require.Equal(t, codes.Unavailable, status.Code(err), err)
	})
}

// Large answers are sent in several messages, but no command's answer is divided. A message may contain more
// commands than the limit.
func TestBatchCommandsLargeAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStandalone(t, memdb.New())
		mustPut(t, s, engine.Default, "big", string(make([]byte, 512<<10)))
		_, conn := startInBubble(t, s, Dependencies{Limits: Limits{MaxStreamRequests: 4}})
		c := newBatchClient(t, conn)
		requests := make([]*streamRequest, 16)
		for i := range requests {
			requests[i] = getCmd(nil, "big")
		}
		c.send(1, requests...)
		got, messages := 0, 0
		for ; got < len(requests); messages++ {
			msg, err := c.stream.Recv()
			require.NoError(t, err)
			for _, r := range msg.Responses {
				require.Len(t, r.GetRawGet().Value, 512<<10)
			}
			got += len(msg.Responses)
		}
		require.Greater(t, messages, 4)
	})
}
