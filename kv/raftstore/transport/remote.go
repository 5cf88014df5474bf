package transport

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/wait"
)

const (
	// resolveTimeout is how long a new session waits for the scheduler before it uses the last known address.
	resolveTimeout = time.Second
	// The pause after a lost session doubles from minPause to maxPause. It restarts at minPause when a session
	// has lasted for settled.
	minPause = 50 * time.Millisecond
	maxPause = time.Second
	settled  = 2 * time.Second
)

// remote is the connection to one other store. Its goroutine, run, keeps the stream of raft messages.
type remote struct {
	transport *Transport
	storeID   uint64
	queue     *queue

	mu      sync.Mutex
	address string // the last known one
}

func newRemote(t *Transport, storeID uint64) *remote {
	q := newQueue(t.opts.Limits.QueueMessages, t.opts.Limits.QueueBytes)
	return &remote{transport: t, storeID: storeID, queue: q}
}

func (r *remote) run() {
	t := r.transport
	pauses, reported := wait.Backoff{First: minPause, Longest: maxPause}, false
	for r.waitForMessages() {
		opened, err := r.session(t.ctx)
		if t.ctx.Err() != nil {
			return
		}
		if !opened.IsZero() && time.Since(opened) > settled {
			pauses.Reset()
			reported = false
		}
		t.metrics.dropped.WithLabelValues(reasonUnreachable).Add(float64(r.queue.clear()))
		t.metrics.countUnreachable(r.storeID)
		t.opts.Handler.Unreachable(r.storeID)
		if !reported { // once for an outage, not for every attempt
			t.log.Warn("lost the raft stream to a store, trying again", zap.Uint64("store-id", r.storeID), zap.Error(err))
			reported = true
		}
		if !pauses.Sleep(t.ctx) {
			return
		}
	}
}

// waitForMessages waits until messages are queued. It returns false if the transport closes first.
func (r *remote) waitForMessages() bool {
	for r.queue.empty() {
		select {
		case <-r.queue.wake:
		case <-r.transport.ctx.Done():
			return false
		}
	}
	return true
}

// session connects to the store and sends queued messages until the stream ends. It returns the time at which
// the stream was opened (zero if it never was), and the error that ended the session.
func (r *remote) session(ctx context.Context) (opened time.Time, err error) {
	conn, err := r.dial(ctx)
	if err != nil {
		return time.Time{}, err
	}
	defer conn.Close() // its stream has ended
	defer func() { err = errors.Annotatef(err, "raft stream to %s", conn.Target()) }()
	ctx, cancel := context.WithCancel(ctx)
	stream, err := tikvpb.NewTikvClient(conn).BatchRaft(r.transport.identify(ctx, r.storeID))
	if err != nil {
		cancel()
		return time.Time{}, err
	}
	opened = time.Now()
	// The store answers only when it ends the stream. This goroutine detects that at once, and not only when
	// there is a message to send.
	ended, cause := make(chan struct{}), error(nil)
	go func() {
		defer close(ended)
		if cause = stream.RecvMsg(new(raft_serverpb.Done)); cause == nil {
			cause = io.EOF
		}
	}()
	defer func() {
		cancel()
		<-ended
	}()
	for {
		if err := r.pump(stream); err == io.EOF {
			<-ended
			return opened, cause
		} else if err != nil {
			return opened, err
		}
		select {
		case <-r.queue.wake:
		case <-ended:
			return opened, cause
		}
	}
}

// pump sends all waiting messages. An io.EOF means that the store has ended the stream, and that its answer
// has the reason.
func (r *remote) pump(stream tikvpb.Tikv_BatchRaftClient) error {
	t := r.transport
	for {
		if r.queue.takeLost() {
			t.metrics.countUnreachable(r.storeID)
			t.opts.Handler.Unreachable(r.storeID)
		}
		msgs := r.queue.take(t.opts.Limits.FrameMessages, t.opts.Limits.FrameBytes)
		if len(msgs) == 0 {
			return nil
		}
		if err := stream.Send(&tikvpb.BatchRaftMessage{Msgs: msgs}); err != nil {
			t.metrics.dropped.WithLabelValues(reasonUnreachable).Add(float64(len(msgs)))
			return err
		}
		t.metrics.sent.Add(float64(len(msgs)))
	}
}

// dial returns a new connection to the store's current address.
func (r *remote) dial(ctx context.Context) (*grpc.ClientConn, error) {
	address, err := r.resolve(ctx)
	if err != nil {
		return nil, err
	}
	conn, err := r.transport.opts.Dial(address)
	return conn, errors.Trace(err)
}

func (r *remote) resolve(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	address, err := r.transport.opts.Resolver.Address(ctx, r.storeID)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.address = address
	}
	if r.address == "" {
		return "", errors.Annotatef(err, "find the address of store %d", r.storeID)
	}
	return r.address, nil
}
