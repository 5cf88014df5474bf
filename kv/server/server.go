// Package server (internal) is a store's gRPC service. It implements tikvpb.Tikv for unmodified TiKV clients.
//
// Package request and the commands of packages rawkv and txn perform the requests: they check them, read and
// write, and create the responses. This package receives the requests and sends the responses, and owns the
// goroutines in which requests wait (execute.go). Package storage checks leaders and epochs.
//
// Clients send nearly all requests as commands in the messages of a BatchCommands stream, so this is the hot
// path (batch_*.go). The point reads of one message share one snapshot for each region, and its point writes
// share one storage.Write for each region. The short requests of transactions share snapshots and writes in
// the same way: package request divides them into groups. None of these requests has its own goroutine, and
// one message carries many answers. A unary call is a group of one.
//
// A method that is not supported returns Unimplemented. If it is a command in a stream, the answer is its own
// response type with an error, because an error of the stream would make all its commands fail. Only grpc.go
// creates the gRPC server, so the TLS settings are in one place.
package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/proto/gc"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/proto/usage"
)

// Server implements tikvpb.TikvServer on a storage.Storage. Create it with NewServer.
type Server struct {
	tikvpb.UnimplementedTikvServer

	storage   storage.Storage
	many      storage.ManyReader // the same storage, or nil
	limits    Limits
	clusterID uint64
	storeID   uint64
	raft      RaftService
	splitter  Splitter
	loader    storage.Loader
	destroy   func(context.Context, engine.Range) error
	lifecycle *lifecycle
	metrics   *metrics
	slow      slowLog
	rules     request.Rules
	executor  *executor
	turns     *turns
	access    Access
	gate      commands.Gate
	sweeper   func(context.Context, *gc.Sweep) error // nil without a scheduler
	sweeps    chan struct{}                          // has an element for each running sweep
	usage     *usage.Recorder
	deadlocks *deadlocks
	feeds     *Feeds // nil if the server has no change feeds
	leaders   leaders
	closed    *closer // nil without closed timestamps
	retiring  retirement
	timestamp func(context.Context) (uint64, error) // nil without a scheduler
	wall      func() time.Time
	expiring  atomic.Bool // set once values of API version 2 are in use, which can expire
	overload  func() bool // nil if the server has no memory limit
	// serves is nil if the server serves any kind of data. data is the kind that is confirmed for the cluster.
	serves      func(context.Context, registration.Data, bool) (registration.Data, error)
	data        atomic.Pointer[registration.Data]
	dataChanges atomic.Uint64 // counts the calls of ForgetData
	claimFailed atomic.Pointer[claimFailure]
	disabled    func() map[uint32]string // the names of disabled keyspaces
	reserved    func() bool              // see WithReserved
	submitting  sync.RWMutex             // held for reading while a write is checked and submitted

	delayed  atomic.Int64  // number of Empty commands that wait
	feedback atomic.Uint64 // sequence number of the last health feedback

	reads, writes sync.Pool // of *readCall and *writeCall
}

// Option configures a Server.
type Option func(*Server)

// WithClusterID makes the server reject requests whose Context names another cluster. With 0, the default, it
// does not check the cluster.
func WithClusterID(id uint64) Option { return func(s *Server) { s.clusterID = id } }

// WithStoreID sets the store ID in health feedback.
func WithStoreID(id uint64) Option { return func(s *Server) { s.storeID = id } }

// WithLimits replaces the default limits. Zero fields keep their defaults.
func WithLimits(l Limits) Option {
	return func(s *Server) {
		s.limits = l.withDefaults()
		s.rules.Limits = s.limits.Limits
	}
}

// WithRaft sets the handler of the streams between stores. Without it they return Unimplemented.
func WithRaft(r RaftService) Option { return func(s *Server) { s.raft = r } }

// WithTTL enables TTL mode: raw values are stored with an expiry, which is compared with wall. The existing
// data must have been written in this mode.
func WithTTL(wall func() time.Time) Option {
	return func(s *Server) { s.rules.TTL, s.wall = true, wall }
}

// WithWall sets the clock that is compared with the expiry of values of API version 2. The default is the
// system's.
func WithWall(wall func() time.Time) Option { return func(s *Server) { s.wall = wall } }

// WithKeyspaces sets the function that returns the disabled keyspaces, by ID. The server rejects their reads
// and writes.
func WithKeyspaces(disabled func() map[uint32]string) Option {
	return func(s *Server) { s.disabled = disabled }
}

// WithReserved sets a function that reports whether clients of API version 1 may not write keys that belong
// to keyspaces. It is called for each request of a transaction.
func WithReserved(reserved func() bool) Option { return func(s *Server) { s.reserved = reserved } }

// WithOverload sets a function that reports whether the store lacks memory. It is called for nearly every
// request.
func WithOverload(lacksMemory func() bool) Option {
	return func(s *Server) { s.overload = lacksMemory }
}

// Busy returns the number of requests that were rejected with ServerIsBusy.
func (s *Server) Busy() uint64 { return s.metrics.busy.Load() }

func (s *Server) overloaded() bool { return s.overload != nil && s.overload() }

// WithRegistry registers the server's metrics. Without it they are counted but not exported. It panics if the
// registry already has a server's metrics.
func WithRegistry(r prometheus.Registerer) Option {
	return func(s *Server) { r.MustRegister(s.metrics, s.turns) }
}

// NewServer returns a server that uses s. The caller closes s after the server has stopped.
func NewServer(s storage.Storage, opts ...Option) *Server {
	srv := &Server{
		storage:   s,
		metrics:   newMetrics(),
		wall:      time.Now,
		disabled:  func() map[uint32]string { return nil },
		reserved:  func() bool { return false },
		lifecycle: newLifecycle(),
		sweeps:    make(chan struct{}, maxSweeps),
		slow: slowLog{
			lines: rate.NewLimiter(slowLines, slowLines), logTime: func() time.Duration { return 0 },
		},
	}
	srv.many, _ = s.(storage.ManyReader)
	srv.executor = newExecutor(srv.metrics)
	srv.executor.machine.OwnerOf = func(t *request.Task) string {
		r := t.Owner.(*received)
		return srv.access.ownerOfKeys(r.from, r)
	}
	srv.turns = newTurns(srv.metrics.points)
	srv.usage = usage.NewRecorder(time.Now())
	srv.deadlocks = newDeadlocks(srv.executor, srv.lifecycle)
	WithLimits(Limits{})(srv)
	srv.reads.New = func() any { return newReadCall() }
	srv.writes.New = func() any { return newWriteCall() }
	srv.feedback.Store(uint64(time.Now().UnixMilli()))
	srv.rules.Keyspaces, srv.deadlocks.detector.Keyspaces = srv.hasKeyspaces, srv.hasKeyspaces
	for _, opt := range opts {
		opt(srv)
	}
	srv.gate = srv.newGate()
	return srv
}

// Drain ends the BatchCommands streams, because clients never end them. Each stream answers the commands that
// it has received, and ends with Unavailable, after Limits.DrainTimeout at the latest. Drain does not wait
// for that. The streams between stores end after the last of these streams. Commands that wait for latches
// are answered at once, because another store will soon lead their regions.
func (s *Server) Drain() {
	s.executor.stop()
	s.lifecycle.stop()
}

// Wait is called after Drain. It returns when all streams and their goroutines have ended.
func (s *Server) Wait() {
	s.lifecycle.wait()
	s.leaders.close()
}

// healthFeedback returns a score by which clients may prefer a faster replica. The server does not measure
// slowness: the score always means "fast".
func (s *Server) healthFeedback() *kvrpcpb.HealthFeedback {
	const fastest = 1
	return &kvrpcpb.HealthFeedback{StoreId: s.storeID, FeedbackSeqNo: s.feedback.Add(1), SlowScore: fastest}
}
