package client

import (
	"cmp"
	"context"
	"runtime"
	"strconv"
	"sync"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// maxBatch limits the timestamps of one request.
const maxBatch = 4096

// timestamps serves the callers of NextTimestamp in batches, through one stream. One request is in flight at
// a time. A caller joins only a batch that has not been sent, so its timestamp is issued after its call
// began.
type timestamps struct {
	wanted chan struct{}

	mu sync.Mutex
	// next is the batch that callers join, or nil. failure is the reason why the batch in flight has no answer.
	next    *batch
	failure error

	// The goroutine of serveTimestamps owns the stream, which is nil or belongs to conn.
	stream pdpb.PD_TsoClient
	conn   *grpc.ClientConn
	close  context.CancelFunc
}

type batch struct {
	count uint32
	// The answer or err is set when done is closed.
	done chan struct{}
	answer
	err error
}

// answer has the last timestamp of a batch. If the cluster is a standby, readAt is its api.Progress.ReadAt.
type answer struct {
	last, readAt uint64
	standby      bool
}

// NextTimestamp is GetTimestamp for a client with many concurrent callers, who share their requests.
func (c *Client) NextTimestamp(ctx context.Context) (uint64, error) { return c.NextTimestamps(ctx, 1) }

// NextTimestamps is NextTimestamp for count consecutive timestamps. It returns the last of them.
func (c *Client) NextTimestamps(ctx context.Context, count int) (last uint64, err error) {
	a, err := c.awaitTimestamps(ctx, count)
	return a.last, err
}

// ReadTimestamp is NextTimestamp, unless the cluster is a standby. It then returns the timestamp of the last
// finished round, or 0 before the first one.
func (c *Client) ReadTimestamp(ctx context.Context) (ts uint64, standby bool, err error) {
	a, err := c.awaitTimestamps(ctx, 1)
	if a.standby {
		return a.readAt, true, err
	}
	return a.last, false, err
}

func (c *Client) awaitTimestamps(ctx context.Context, count int) (a answer, _ error) {
	if count < 1 || count > maxBatch {
		return a, errors.Errorf("a request has between 1 and %d timestamps, not %d", maxBatch, count)
	}
	for {
		b, place, joined := c.timestamps.join(uint32(count))
		select {
		case <-b.done:
			if joined || b.err != nil {
				a = b.answer
				a.last -= uint64(b.count - place)
				return a, b.err
			}
		case <-ctx.Done():
			c.timestamps.mu.Lock()
			defer c.timestamps.mu.Unlock()
			return a, cmp.Or(c.timestamps.failure, context.Cause(ctx))
		case <-c.ctx.Done():
			return a, errors.New("the client of the scheduler is closed")
		}
	}
}

// join adds a caller's timestamps to the next batch, unless that is full. place is that of the last one, and
// counts from 1.
func (t *timestamps) join(count uint32) (b *batch, place uint32, joined bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.next == nil {
		t.next = &batch{done: make(chan struct{})}
		t.wanted <- struct{}{} // it has room, because the previous batch was taken after its signal
	}
	if t.next.count+count > maxBatch {
		return t.next, 0, false
	}
	t.next.count += count
	return t.next, t.next.count, true
}

// serveTimestamps sends the batches until the client is closed.
func (c *Client) serveTimestamps() {
	t := &c.timestamps
	defer t.closeStream()
	for {
		select {
		case <-t.wanted:
		case <-c.ctx.Done():
			return
		}
		runtime.Gosched() // the callers of the previous batch are about to ask again
		t.mu.Lock()
		b := t.next
		t.next = nil
		t.mu.Unlock()
		b.answer, b.err = callOn(c.ctx, c, func(attempt context.Context, conn *grpc.ClientConn) (answer, error) {
			a, err := c.requestTimestamps(attempt, conn, b.count)
			t.mu.Lock()
			defer t.mu.Unlock()
			t.failure = err
			return a, err
		})
		close(b.done)
	}
}

// requestTimestamps makes one attempt to get count consecutive timestamps.
func (c *Client) requestTimestamps(attempt context.Context, conn *grpc.ClientConn, count uint32) (a answer, err error) {
	t := &c.timestamps
	streamCtx := c.ctx
	if t.conn != conn {
		t.closeStream()
		streamCtx, t.close = context.WithCancel(c.ctx)
	}
	defer context.AfterFunc(attempt, t.close)()
	if t.conn != conn {
		t.stream, err = pdpb.NewPDClient(conn).Tso(streamCtx)
		t.conn = conn
	}
	var res *pdpb.TsoResponse
	if err == nil {
		header := &pdpb.RequestHeader{ClusterId: c.clusterID, CallerComponent: api.StandbyReader}
		_ = t.stream.Send(&pdpb.TsoRequest{Header: header, Count: count}) // Recv returns the reason of a failure
		res, err = t.stream.Recv()
	}
	if err == nil && res.Count != count {
		err = errors.Errorf("the scheduler has issued %d timestamps instead of %d", res.Count, count)
	}
	if note := res.GetHeader().GetError(); err == nil && note != nil && note.Type == pdpb.ErrorType_OK {
		a.standby = true
		a.readAt, err = strconv.ParseUint(note.Message, 10, 64)
	}
	if err != nil {
		t.closeStream()
		return answer{}, err
	}
	a.last = timestamp.Compose(res.Timestamp.GetPhysical(), res.Timestamp.GetLogical())
	return a, nil
}

func (t *timestamps) closeStream() {
	if t.close != nil {
		t.close()
	}
	t.stream, t.conn, t.close = nil, nil, nil
}
