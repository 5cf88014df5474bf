package transport

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/storemsg"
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

// remote is the sending side for one other store. Its goroutine, run, keeps the two streams open.
type remote struct {
	transport *Transport
	storeID   uint64
	// replication and control are the queues of the two streams.
	replication, control *queue

	mu      sync.Mutex
	address string // the last known one
}

func newRemote(t *Transport, storeID uint64) *remote {
	l := &t.opts.Limits
	return &remote{
		transport: t, storeID: storeID,
		replication: newQueue(l.QueueMessages, l.QueueBytes), control: newQueue(l.QueueMessages, l.QueueBytes),
	}
}

// queueFor returns the queue of the stream that carries a message. Responses to appends are small, but they
// leave with the appends of other regions, so that a busy store sends one frame for both.
func (r *remote) queueFor(m *raft_serverpb.RaftMessage) *queue {
	switch m.GetMessage().GetMsgType() {
	case eraftpb.MessageType_MsgAppend, eraftpb.MessageType_MsgAppendResponse:
		return r.replication
	}
	if m.ExtraMsg.GetType() == storemsg.TypeCommitMerge { // it has the last entries of the merge's source
		return r.replication
	}
	return r.control
}

func (r *remote) run() {
	t := r.transport
	pauses, reported := wait.Backoff{First: minPause, Longest: maxPause}, false
	for r.waitForMessages() {
		opened, err := r.session(t.ctx)
		if t.ctx.Err() != nil {
			return
		}
		if hasSettled(opened) {
			pauses.Reset()
			reported = false
		}
		r.reportLoss(r.replication.clear() + r.control.clear())
		if !reported { // once for an outage, not for every attempt
			t.log.Warn("lost the raft stream to a store, trying again", zap.Uint64("store-id", r.storeID), zap.Error(err))
			reported = true
		}
		if !pauses.Sleep(t.ctx) {
			return
		}
	}
}

// reportLoss informs the raftstore that messages are lost, and counts those that were dropped from a queue.
func (r *remote) reportLoss(dropped int) {
	t := r.transport
	t.metrics.dropped.WithLabelValues(reasonUnreachable).Add(float64(dropped))
	t.metrics.countUnreachable(r.storeID)
	t.opts.Handler.Unreachable(r.storeID)
}

// waitForMessages waits until messages are queued. It returns false if the transport closes first.
func (r *remote) waitForMessages() bool {
	for r.replication.empty() && r.control.empty() {
		select {
		case <-r.replication.wake:
		case <-r.control.wake:
		case <-r.transport.ctx.Done():
			return false
		}
	}
	return true
}

// session connects to the store and sends queued messages until the control stream ends. It returns the time
// at which that stream was opened (zero if it never was), and the error that ended it.
func (r *remote) session(ctx context.Context) (opened time.Time, err error) {
	address, err := r.resolve(ctx)
	if err != nil {
		return time.Time{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var replicating sync.WaitGroup
	defer replicating.Wait()
	defer cancel()
	replicating.Go(func() { r.replicate(ctx, address) })
	opened, err = r.stream(ctx, address, r.control)
	return opened, errors.Annotatef(err, "raft stream to %s", address)
}

// replicate keeps the replication stream open until the session ends. A congested link may break this stream
// alone, and the heartbeats must continue then.
func (r *remote) replicate(ctx context.Context, address string) {
	for pauses := (wait.Backoff{First: minPause, Longest: maxPause}); ; {
		opened, err := r.stream(ctx, address, r.replication)
		if hasSettled(opened) {
			pauses.Reset()
		}
		if !pauses.Sleep(ctx) { // if the store has failed, the session ends meanwhile, and reports that
			return
		}
		r.reportLoss(r.replication.clear())
		if !opened.IsZero() {
			r.transport.log.Warn("lost the stream of raft entries to a store, trying again",
				zap.Uint64("store-id", r.storeID), zap.Error(err))
		}
	}
}

func hasSettled(opened time.Time) bool { return !opened.IsZero() && time.Since(opened) > settled }

// stream sends the messages of a queue on a new connection, until an error ends the stream. It also returns
// the time at which the stream was opened, or zero if it never was.
func (r *remote) stream(ctx context.Context, address string, q *queue) (opened time.Time, err error) {
	conn, err := r.transport.opts.Dial(address)
	if err != nil {
		return time.Time{}, err
	}
	defer conn.Close() // its stream has ended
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
		if err := r.pump(stream, q); err == io.EOF {
			<-ended
			return opened, cause
		} else if err != nil {
			return opened, err
		}
		select {
		case <-q.wake:
		case <-ended:
			return opened, cause
		}
	}
}

// pump sends all waiting messages. An io.EOF means that the store has ended the stream, and that its answer
// has the reason.
func (r *remote) pump(stream tikvpb.Tikv_BatchRaftClient, q *queue) error {
	t := r.transport
	for {
		if q.takeLost() {
			r.reportLoss(0) // Send has counted them
		}
		msgs := q.take(t.opts.Limits.FrameMessages, t.opts.Limits.FrameBytes)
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
