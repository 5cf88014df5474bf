// Package client (internal) is a store's client of the scheduler. It uses plain gRPC, finds the leader of the
// schedulers whenever it changes, and keeps one stream of region heartbeats open.
//
// A call goes to the last known leader. If it fails in a way that another leader could solve (unreachable,
// not leader, timed out), the client looks for the leader among the endpoints and all members that it has
// learned since (members.go), and repeats the call until its context ends. A call may therefore take effect
// more than once, and every call here tolerates that. The client returns other errors: the error in an
// answer's header as an *Error or one of the values below.
//
// A leader that hangs fails no call. So while an attempt is slow, the client asks the other members whether
// one of them leads, and abandons the attempt only then (slow.go).
//
// Region heartbeats are best effort. Only the newest one of each region waits, in a bounded queue, for the
// goroutine that owns the stream. Whenever a stream is opened, the client asks the store to report all its
// leaders again, because a new leader of the schedulers knows only what stores report, and heartbeats on the
// old stream may be lost.
package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/errtext"
	"github.com/shoal-kv/shoal/rpc"
)

const (
	askMemberBy = 2 * time.Second // timeout for asking one member for the leader
	attemptBy   = 5 * time.Second // timeout of one attempt, also if the leader hangs
	minBackoff  = 20 * time.Millisecond
	maxBackoff  = 500 * time.Millisecond
	tellWaiting = 3 * time.Second // interval at which New logs that it is still waiting
	// slowAfter is the time without an answer after which the client also asks other members. askEvery is the
	// longest pause between two requests for a caller that waits.
	slowAfter, askEvery = 500 * time.Millisecond, 100 * time.Millisecond
)

// The scheduler's errors to which a store reacts.
var (
	ErrNotBootstrapped     = errors.NewNoStackError("the cluster is not bootstrapped")
	ErrAlreadyBootstrapped = errors.NewNoStackError("the cluster is already bootstrapped")
	ErrStoreNotFound       = errors.NewNoStackError("the scheduler does not know the store")
	ErrStoreTombstone      = errors.NewNoStackError("the store was removed from the cluster for good")
)

// Error is an error in the header of a scheduler's answer.
type Error struct {
	Type    pdpb.ErrorType
	Message string
}

// Error returns the scheduler's own text.
func (e *Error) Error() string { return fmt.Sprintf("scheduler: %s (%s)", e.Message, e.Type) }

// Dial connects to host:port. It should not block; the connection may be established later.
type Dial func(ctx context.Context, addr string) (*grpc.ClientConn, error)

// Client is a client of one scheduler group. Its methods are safe for concurrent use.
type Client struct {
	log       *zap.Logger
	dial      Dial
	clusterID uint64
	members   *Addresses
	conns     rpc.Conns[string]
	// strangers has the other cluster that was last logged for an address. Searches repeat many times a second.
	strangers sync.Map

	mu sync.Mutex // guards leader and trusted; not held during calls
	// leader is the last known leader, or nil. trusted is false if the next call must search first.
	leader  *leader
	trusted bool

	finding      sync.Mutex
	heartbeat    *heartbeats
	timestamps   timestamps
	splits       chan func(context.Context)
	identity     identity
	memory       memory
	refreshEvery time.Duration

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// New finds the leader and learns the cluster's id. It tries until ctx ends, because a store may start before
// the scheduler. Endpoints are host:port, with or without a leading http://.
func New(ctx context.Context, endpoints []string, dial func(ctx context.Context, addr string) (*grpc.ClientConn, error),
	logger *zap.Logger, opts ...Option,
) (*Client, error) {
	c := &Client{
		log: logger, dial: dial, members: NewAddresses(endpoints), heartbeat: newHeartbeats(),
		splits:       make(chan func(context.Context), maxSplitsQueued),
		refreshEvery: membersEvery, timestamps: timestamps{wanted: make(chan struct{}, 1)},
	}
	for _, o := range opts {
		o(c)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if len(c.members.All()) == 0 {
		return nil, errors.New("no scheduler endpoint is given")
	}
	c.members.Learn(c.clusterID, c.memory.load(logger), false)
	told := time.Now()
	pauses := wait.Backoff{First: minBackoff, Longest: maxBackoff}
	for {
		_, err := c.findLeader(ctx)
		if err == nil {
			c.running.Go(c.followMembers)
			c.running.Go(c.serveTimestamps)
			return c, nil
		}
		if time.Since(told) > tellWaiting {
			told = time.Now()
			logger.Warn("waiting for a scheduler: is it running, and at these addresses?",
				zap.Strings("pd.endpoints", endpoints), zap.Error(err))
		}
		if !pauses.Sleep(ctx) {
			c.Close()
			return nil, errors.Annotatef(err, "no scheduler leads at %s", strings.Join(endpoints, ", "))
		}
	}
}

// ClusterID returns the cluster's id, which never changes.
func (c *Client) ClusterID() uint64 { return c.clusterID }

// Close ends the heartbeat stream and all calls, and waits for the goroutines of Start.
func (c *Client) Close() {
	c.mu.Lock() // so that countSlow starts no goroutine during Wait
	c.cancel()
	c.mu.Unlock()
	c.running.Wait()
	c.conns.Close()
}

func (c *Client) header() *pdpb.RequestHeader { return &pdpb.RequestHeader{ClusterId: c.clusterID} }

// call sends one unary call to the leader, and repeats it until it is answered or ctx ends.
func call[T any](ctx context.Context, c *Client, do func(context.Context, pdpb.PDClient) (T, error)) (T, error) {
	return callOn(ctx, c, func(ctx context.Context, conn *grpc.ClientConn) (T, error) {
		return do(ctx, pdpb.NewPDClient(conn))
	})
}

// callOn is call for any service of the leader.
func callOn[T any](ctx context.Context, c *Client, do func(context.Context, *grpc.ClientConn) (T, error)) (T, error) {
	var none T
	var why error
	pauses := wait.Backoff{First: minBackoff, Longest: askEvery}
	for {
		conn, l, err := c.leaderConn(ctx)
		if err == nil {
			attempt, end := c.beginAttempt(ctx, l)
			var res T
			res, err = do(attempt, conn)
			end()
			if err == nil {
				return res, nil
			}
			if !mendable(err) {
				return none, err
			}
			c.forgetLeader(l)
		}
		if why == nil || ctx.Err() == nil { // if ctx ended the attempt, the previous error explains more
			why = err
		}
		if c.ctx.Err() != nil || !pauses.Sleep(ctx) {
			return none, why
		}
	}
}

// mendable reports whether the call might succeed at another leader, or later. This includes a member that
// rejects our cluster id, because it may use the former address of one of our schedulers.
func mendable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.ResourceExhausted, codes.Aborted:
		return true
	}
	for _, text := range []string{errtext.NotLeader, errtext.NoLeader, errtext.MismatchClusterID} {
		if strings.Contains(err.Error(), text) {
			return true
		}
	}
	return false
}

// check converts an answer's header into an error.
func check(h *pdpb.ResponseHeader) error {
	e := h.GetError()
	switch e.GetType() {
	case pdpb.ErrorType_OK:
		return nil
	case pdpb.ErrorType_NOT_BOOTSTRAPPED:
		return ErrNotBootstrapped
	case pdpb.ErrorType_ALREADY_BOOTSTRAPPED:
		return ErrAlreadyBootstrapped
	case pdpb.ErrorType_STORE_TOMBSTONE:
		return fmt.Errorf("%w: %s", ErrStoreTombstone, e.Message)
	}
	return &Error{Type: e.Type, Message: e.Message}
}
