// Package node (internal) assembles a store from engines, raftstore, transport, server and status server, in
// the order of their dependencies, and closes them in reverse order.
//
//	listen → open the engines → ident (the store's identity) → bootstrap, if the cluster has no region
//	→ register with the scheduler → move the raft log to segments, if it is not there yet
//	→ raftstore → transport → gRPC server → status server → heartbeats
//
// A store whose disk fails reports the error on Fatal. The caller must then close the store and exit: a store
// never repeats a failed fsync.
package node

import (
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/node/space"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/server/cdc"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
	"github.com/shoal-kv/shoal/kv/storage/ttlgc"
	"github.com/shoal-kv/shoal/kv/storage/versiongc"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// ControlPlane is the part of the scheduler's API that a store needs.
type ControlPlane interface {
	raftstore.Registry
	raftstore.Scheduler
	PutStore(ctx context.Context, store *metapb.Store) error
	GetStore(ctx context.Context, id uint64) (*metapb.Store, error)
	// GetAllStores lists the stores that are not removed. It fails if the cluster is not bootstrapped.
	GetAllStores(ctx context.Context) ([]*metapb.Store, error)
	// GetTimestamp returns a timestamp that is greater than all earlier ones.
	GetTimestamp(ctx context.Context) (uint64, error)
	// GetRegion returns the region with a stored key, and its leader; nil if the scheduler does not know them.
	GetRegion(ctx context.Context, key []byte) (*metapb.Region, *metapb.Peer, error)
	// ReportMinResolvedTS reports the timestamp at or below which no transaction commits on a store any more.
	ReportMinResolvedTS(ctx context.Context, storeID, ts uint64) error
	// AskLoadSplit returns the ids of a new region that is to be split off r because of its load, or the reason
	// why that would not help.
	AskLoadSplit(ctx context.Context, r *metapb.Region) (*pdpb.SplitID, error)
	// Describe sets the function that describes the store in its registrations and heartbeats, and the function
	// that handles the answers.
	Describe(self func() registration.Store, hear func(*registration.Cluster))
	// Start begins the stream of region heartbeats.
	Start(onResponse func(*pdpb.RegionHeartbeatResponse), onReconnect func())
}

// Version is the version that stores register with. Clients and the scheduler derive the supported features
// from it.
const Version = "8.5.0"

// Node is one running store.
type Node struct {
	cfg    *config.Config // of the start; config returns the present one
	cp     ControlPlane
	logger *zap.Logger
	ident  *raft_serverpb.StoreIdent
	// security protects the connections with clients, stores and the status server.
	security rpc.Security

	listener   net.Listener
	raftLog    logstore.Log
	logFS      segmentlog.FS // nil for the operating system's
	raftEngine engine.Engine // contains raftLog; nil if the log is in segments
	dataEngine engine.Engine
	pebbles    []namedEngine   // the data engine and raftEngine; empty with another engine library
	usage      []func() uint64 // the bytes on disk, for engines of another library
	openers    map[string]Opener
	damage     damageWatch
	fault      engineFault
	reserve    *space.Reserve
	memory     *memoryGuard
	full       spaceWatch
	store      *raftstore.Store
	transport  *transport.Transport
	snapshots  *snapfile.Manager
	kv         *raftkv.Storage
	server     *server.Server
	grpc       *server.GRPC
	feeds      *cdc.Feeds
	serving    chan struct{} // closed when the gRPC server has ended
	status     *statusServer
	ttlGC      *ttlgc.Worker // nil without TTL mode
	versionGC  *versiongc.Worker
	splitter   *traffic.Splitter
	traffic    *traffic.Recorder
	wall       func() time.Time
	cores      int
	build      string
	cluster    atomic.Pointer[registration.Cluster] // the scheduler's latest answer; nil from an earlier release
	record     record
	safePoint  txnSafePoint
	schedTime  request.SchedulerClock
	heard      atomic.Int64 // when the scheduler last answered, as a machine.Instant
	starts     *datadir.Starts
	found      found
	claims     claims
	grants     grants
	emptying   emptying
	reserving  reserving
	settings   settings
	endMarks   func() // nil while the worker that raises the directory's progress does not run
	// disabled are the disabled keyspaces' names.
	disabled atomic.Pointer[map[uint32]string]
	// endStarting ends the server that answered during the start; nil if there was none.
	endStarting func()
	// endTables ends the worker that removes unused tables; nil before that worker starts.
	endTables func()
	// endLogCollection ends the worker that frees segments of the raft log; nil without that worker.
	endLogCollection func()
	compacting       sync.Mutex // held while an administrator compacts the store

	logLevel  *log.Level  // nil when it cannot be changed
	recentLog *log.Recent // nil when the status server does not show it
	filter    func(*raft_serverpb.RaftMessage) bool
	rest      func(resting bool) // may be nil
	borrowed  bool               // the caller owns the engines
	closeOnce sync.Once
}

// namedEngine is an engine with the name of its directory.
type namedEngine struct {
	name string
	*pebbledb.DB
}

// Option configures a node.
type Option func(*Node)

// WithFilter makes the store drop the raft messages to and from other stores for which pass returns false. It
// is for tests.
func WithFilter(pass func(*raft_serverpb.RaftMessage) bool) Option {
	return func(n *Node) { n.filter = pass }
}

// WithEngines makes the node use the caller's engines. The caller closes them after the node.
func WithEngines(log, state engine.Engine) Option {
	return func(n *Node) { n.raftEngine, n.dataEngine, n.borrowed = log, state, true }
}

// WithLogFS sets the file system for a raft log in segments. It is for tests.
func WithLogFS(fs segmentlog.FS) Option { return func(n *Node) { n.logFS = fs } }

// WithRest sets a function that is called with true when almost nothing is written to an engine any more,
// before the engine returns memory, and with false when that ends. It must not block.
func WithRest(rest func(resting bool)) Option { return func(n *Node) { n.rest = rest } }

// WithLogLevel lets the status server show and change the process's log level.
func WithLogLevel(level *log.Level) Option { return func(n *Node) { n.logLevel = level } }

// WithRecentLog lets the status server show the end of the process's log.
func WithRecentLog(r *log.Recent) Option { return func(n *Node) { n.recentLog = r } }

// WithBuild sets the commit of the build. Descriptions of the cluster's stores show it.
func WithBuild(commit string) Option { return func(n *Node) { n.build = commit } }

// Opener opens an engine of a library that this package does not know. The returned usage function reports
// its bytes on disk.
type Opener func(dir string, cacheBytes int64, cfg *config.Config, logger *zap.Logger,
	onFatal func(error)) (e engine.Engine, usage func() uint64, err error)

// WithEngine adds an engine library that storage.engine can select by this name.
func WithEngine(name string, open Opener) Option {
	return func(n *Node) {
		if n.openers == nil {
			n.openers = make(map[string]Opener)
		}
		n.openers[name] = open
	}
}

// Start creates and runs a store. If it fails, it closes everything that it opened.
func Start(ctx context.Context, cfg *config.Config, cp ControlPlane, logger *zap.Logger, reg *prometheus.Registry,
	opts ...Option,
) (_ *Node, err error) {
	n := &Node{
		cp: cp, logger: logger, wall: time.Now, cores: runtime.GOMAXPROCS(0),
		damage: damageWatch{told: make(chan map[engine.CF]engine.Range, maxDamaged)},
	}
	for _, opt := range opts {
		opt(n)
	}
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	if err := n.loadSettings(cfg); err != nil {
		return nil, err
	}
	cfg = n.cfg
	if n.security, err = rpc.NewSecurity(cfg.Security.Files(), logger); err != nil {
		return nil, err
	}
	if n.listener, err = rpc.Listen(cfg.Server.Addr); err != nil {
		return nil, err
	}
	if err := n.openWithRoom(ctx); err != nil {
		return nil, err
	}
	known, err := n.directory().StoreID()
	if err != nil {
		return nil, err
	}
	if err := n.checkTTLMode(ctx, cp, known); err != nil { // before a new store writes its identity
		return nil, err
	}
	if n.ident, err = n.directory().Identity(ctx, cp, n.layout()); err != nil {
		return nil, err
	}
	disk, err := n.disk()
	if err != nil {
		return nil, err
	}
	if cfg.Server.StatusAddr != "" {
		if n.status, err = n.listenStatus(); err != nil {
			return nil, err
		}
	}
	if err := n.begin(); err != nil {
		return nil, err
	}
	self := n.self()
	cp.Describe(n.describe, n.hear)
	if err := raftstore.Bootstrap(ctx, disk, self, cp); err != nil {
		return nil, errors.Annotate(err, "cannot bootstrap the cluster")
	}
	// Another store may have bootstrapped the cluster first.
	if err := n.checkTTLMode(ctx, cp, n.ident.StoreId); err != nil {
		return nil, err
	}
	if err := n.register(ctx, self); err != nil {
		return nil, err
	}
	n.claimKeyspaces(ctx)
	if err := n.moveLog(disk); err != nil {
		return nil, err
	}
	if err := n.assemble(disk, cp, reg); err != nil {
		return nil, err
	}
	if told := n.cluster.Load(); told != nil {
		n.store.ClusterLevel(*told)
	}
	pins, err := files.Pin(n.pinned()...)
	if err != nil {
		return nil, err
	}
	n.markStart(pins)
	n.store.Start()
	n.watchDamage()
	n.watchSpace()
	n.startReclaim(reg)
	n.startGC(reg)
	n.endTables = n.startTableCollection()
	n.endLogCollection = n.startLogCollection()
	n.server.Closed().Start()
	n.serve()
	if n.status != nil {
		n.status.serve()
	}
	cp.Start(n.store.Answer, n.store.Resend)
	logger.Info("the store serves", zap.Uint64("store", n.ident.StoreId), zap.Uint64("cluster", n.ident.ClusterId),
		zap.String("addr", n.Addr()), zap.String("status-addr", n.StatusAddr()))
	return n, nil
}

func (n *Node) disk() (*raftstore.Disk, error) {
	dir, err := snapfile.OSDir(filepath.Join(n.cfg.Storage.DataDir, "snap"))
	if err != nil {
		return nil, err
	}
	if n.snapshots, err = snapfile.New(dir); err != nil {
		return nil, err
	}
	n.snapshots.MakeRoomBy(n.reserve.MakeRoom)
	if stager, ok := n.dataEngine.(engine.Stager); ok {
		n.snapshots.StageIn(stager)
	}
	return &raftstore.Disk{RaftLog: n.raftLog, Data: n.dataEngine, Snapshots: n.snapshots}, nil
}

// self returns the store's description for the scheduler.
func (n *Node) self() *metapb.Store {
	s := &metapb.Store{
		Id: n.ident.StoreId, Address: n.Addr(), StatusAddress: n.StatusAddr(), PeerAddress: n.Addr(), Version: Version,
		GitHash: n.build,
	}
	for _, k := range slices.Sorted(maps.Keys(n.cfg.Server.Labels)) {
		s.Labels = append(s.Labels, &metapb.StoreLabel{Key: k, Value: n.cfg.Server.Labels[k]})
	}
	return registration.MarkTTL(s, n.cfg.Storage.EnableTTL)
}

// assemble creates raftstore, transport and server, which refer to each other.
func (n *Node) assemble(disk *raftstore.Disk, cp ControlPlane, reg *prometheus.Registry) (err error) {
	id := n.ident.StoreId
	if every := n.cfg.Raftstore.StoreHeartbeatEvery(); every < n.cfg.Raftstore.StoreHeartbeatInterval.Duration {
		n.logger.Warn("the store reports to the scheduler more often than configured, which would take it for disconnected otherwise",
			zap.Stringer("raftstore.pd-store-heartbeat-tick-interval", n.cfg.Raftstore.StoreHeartbeatInterval),
			zap.Duration("reports every", every))
	}
	n.memory = newMemoryGuard(n.cfg)
	n.traffic = traffic.NewRecorder(rand.Uint64, time.Now)
	n.feeds = cdc.NewFeeds(n.feedLimits(), n.logger)
	storeMetrics := raftstore.NewMetrics(reg)
	n.store, err = raftstore.Open(raftstore.Options{
		Machine: raftstore.MachineConfig(n.cfg, id, uint64(time.Now().UnixNano())), RaftWorkers: 1,
		Limits: n.limits(), SnapshotAge: n.cfg.Raftstore.SnapGCTimeout.Duration,
		Tick: n.cfg.Raftstore.BaseTickInterval.Duration, StoreHeartbeatInterval: n.cfg.Raftstore.StoreHeartbeatEvery(),
		Stats: n.stats, Flow: n.flow, Disk: disk, Scheduler: reporting{cp, n}, Clock: raftstore.Boottime, Logger: n.logger,
		Metrics:   storeMetrics,
		Transport: raftstore.TransportFunc(n.send), Observed: n.feeds.Observed,
	})
	if err != nil {
		return err
	}
	n.fault.tell(n.store.Fail)
	n.transport, err = transport.New(transport.Options{
		StoreID: id, ClusterID: n.ident.ClusterId, Start: n.starts.Number(), Resolver: resolver{cp}, Dial: n.dial,
		Snapshots: disk.Snapshots,
		Handler:   n.store.Router, Logger: n.logger, Metrics: reg, Limits: transportLimits(n.cfg),
	})
	if err != nil {
		return err
	}
	n.kv = raftkv.New(n.store.Router, n.dataEngine, id, uint64(n.cfg.Raftstore.RaftEntryMaxSize), raftstore.Boottime)
	n.kv.Measure(raftkv.NewMetrics(reg))
	n.kv.Record(n.traffic)
	n.splitByLoad(&n.cfg.Split)
	n.server = server.NewServer(n.kv, n.serverDependencies(reg, storeMetrics))
	n.server.SetSlow(n.cfg.SlowLogThreshold.Duration)
	n.kv.ServeClosed(n.server.Closed().ClosedAt)
	reg.MustRegister(n.server.Closed())
	n.store.WhenLeading(n.leads)
	reg.MustRegister(n.security.Metrics()...)
	reg.MustRegister(collector{n}, n.feeds)
	if n.status != nil {
		n.status.handle(n, reg)
	}
	n.grpc = server.NewGRPC(n.server,
		server.GRPCConfig{
			Security: n.security, Forwards: n.otherStore,
			MaxRecvSize: int(n.cfg.Server.MaxMessageSize), MaxConnections: n.cfg.Server.MaxConnections,
		})
	return nil
}

// send passes messages to the transport, except those that a test's filter drops.
func (n *Node) send(msgs []*raft_serverpb.RaftMessage) {
	if n.filter != nil {
		msgs = slices.DeleteFunc(msgs, n.filtered)
	}
	n.transport.Send(msgs)
}

// filtered reports whether the filter drops a message. For a dropped snapshot it reports the failure to raft,
// which otherwise waits for the delivery.
func (n *Node) filtered(m *raft_serverpb.RaftMessage) bool {
	if n.filter(m) {
		return false
	}
	if m.Message.GetMsgType() == eraftpb.MessageType_MsgSnapshot {
		n.store.SnapshotSent(m.RegionId, m.ToPeer.GetId(), false)
	}
	return true
}

// serve answers requests until Close. If the listener fails, the store stops, because no client or store
// could reach it.
func (n *Node) serve() {
	n.serving = make(chan struct{})
	go func() {
		defer close(n.serving)
		if err := n.grpc.Serve(n.listener); err != nil {
			n.store.Fail(err)
		}
	}()
}

// Addr is the address at which other stores and clients reach the store.
func (n *Node) Addr() string {
	return advertised(n.cfg.Server.AdvertiseAddr, n.listener)
}

// StatusAddr is the status server's address, or empty if there is none.
func (n *Node) StatusAddr() string {
	if n.status == nil {
		return ""
	}
	return advertised(n.cfg.Server.AdvertiseStatusAddr, n.status.listener)
}

func advertised(set string, l net.Listener) string {
	if set != "" {
		return set
	}
	return l.Addr().String()
}

// ID is the store's id.
func (n *Node) ID() uint64 { return n.ident.StoreId }

// Fatal delivers the error after which the node must be closed.
func (n *Node) Fatal() <-chan error { return n.store.Fatal() }

// Stuck returns an error if a worker of the store has spent more than limit on one job.
func (n *Node) Stuck(limit time.Duration) error { return n.store.Stuck(limit) }

// Leave transfers the leadership of this store's regions to other stores, and waits until the clients have
// found the new leaders, both within a time limit. So clients continue without a pause, and no request is in
// progress when their streams end. Close should follow.
func (n *Node) Leave(limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	n.store.Leave(ctx)
	n.server.Retire(ctx)
}

// Close stops the store: first the parts that accept work, then those that perform it, and the disks last.
func (n *Node) Close() {
	n.closeOnce.Do(func() {
		if n.endStarting != nil {
			n.endStarting()
		}
		if n.serving != nil {
			// Clients' streams end while the other stores are still reachable; then the stores' streams end.
			ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Server.GracefulShutdownTimeout.Duration)
			n.server.Drain()
			n.server.Wait()
			n.transport.Close()
			n.grpc.Stop(ctx)
			cancel()
			<-n.serving
		} else if n.listener != nil {
			_ = n.listener.Close() // no server has used it yet
		}
		if n.status != nil {
			n.status.close()
		}
		n.compacting.Lock() // waits for a compaction, which has lost its client, and rejects later ones
		n.settings.end()
		if n.ttlGC != nil {
			n.ttlGC.Close()
		}
		if n.versionGC != nil {
			n.versionGC.Close()
		}
		if n.splitter != nil {
			n.splitter.Close()
		}
		if n.endMarks != nil {
			n.endMarks()
		}
		if n.endTables != nil {
			n.endTables()
		}
		if n.endLogCollection != nil {
			n.endLogCollection()
		}
		if n.memory != nil {
			n.memory.close()
		}
		n.damage.close()
		n.full.close()
		if n.feeds != nil {
			n.feeds.Close()
		}
		if n.store != nil {
			n.store.Close()
		}
		if n.transport != nil {
			n.transport.Close()
		}
		if n.snapshots != nil {
			if err := n.snapshots.Close(); err != nil {
				n.logger.Error("cannot let go of snapshots", zap.Error(err))
			}
		}
		n.closeEngines()
	})
}
