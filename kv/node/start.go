package node

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/snapfile"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/server/cdc"
	"github.com/shoal-kv/shoal/kv/storage/raftkv"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// Start creates and runs a store. If it fails, it closes everything that it opened.
func Start(ctx context.Context, cfg *config.Config, cp ControlPlane, logger *zap.Logger, reg *prometheus.Registry,
	opts ...Option,
) (_ *Node, err error) {
	n, err := newNode(cfg, logger, opts)
	if err != nil {
		return nil, err
	}
	n.cp, cfg = cp, n.cfg
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	if err := n.secure(); err != nil {
		return nil, err
	}
	if err := n.engines.unlock(ctx, encryption.NewPolicy(n.cfg.Security.Encryption)); err != nil {
		return nil, err
	}
	if n.listener, err = rpc.Listen(cfg.Server.Addr); err != nil {
		return nil, err
	}
	if err := n.openWithRoom(ctx); err != nil {
		return nil, err
	}
	known, err := n.engines.directory().StoreID()
	if err != nil {
		return nil, err
	}
	if err := n.checkTTLMode(ctx, cp, known); err != nil { // before a new store writes its identity
		return nil, err
	}
	if err := n.identify(ctx); err != nil {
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
	cp.Describe(n.describeWithActivity, n.hear)
	cp.Introduce(ctx, registration.Seeker{ClusterID: cp.ClusterID(), StoreID: self.Id, StatusAddress: self.StatusAddress})
	if err := raftstore.Bootstrap(ctx, disk, self, cp); err != nil {
		return nil, errors.Annotate(err, "cannot bootstrap the cluster")
	}
	// Another store may have bootstrapped the cluster first.
	if err := n.checkTTLMode(ctx, cp, n.identity.StoreId); err != nil {
		return nil, err
	}
	if err := n.register(ctx, self); err != nil {
		return nil, err
	}
	n.claimConfigured(ctx)
	if err := n.convertFiles(disk); err != nil {
		return nil, err
	}
	if err := n.assemble(disk, cp, reg); err != nil {
		return nil, err
	}
	n.store.ClusterLevel(*n.scheduler.cluster.Load())
	pins, err := files.Pin(n.engines.pinned()...)
	if err != nil {
		return nil, err
	}
	n.identity.gone, n.identity.unreachable = nil, nil // heartbeats do not repeat them
	n.useKind((*datakind.Machine).Start)
	n.store.SchedulerAnswered() // the registration
	n.store.Start()
	n.startWorkers(pins, reg)
	n.server.Closed().Start()
	n.serve()
	if n.status != nil {
		n.status.serve()
	}
	cp.Start(n.obey, n.store.Resend)
	logger.Info("the store serves", zap.Uint64("store", n.identity.StoreId), zap.Uint64("cluster", n.identity.ClusterId),
		zap.String("addr", n.Addr()), zap.String("status-addr", n.StatusAddr()))
	return n, nil
}

// newNode returns a node with its options and settings. It opens nothing.
func newNode(cfg *config.Config, logger *zap.Logger, opts []Option) (*Node, error) {
	n := &Node{logger: logger, options: options{wall: time.Now, cores: runtime.GOMAXPROCS(0)}}
	for _, opt := range opts {
		opt(n)
	}
	if err := n.loadSettings(cfg); err != nil {
		return nil, err
	}
	n.keyspaces.init()
	e := &n.engines
	e.cfg, e.logger, e.damage, n.identity.logger = n.cfg, logger, make(damageReports, maxDamaged), logger
	n.space = newDiskSpace(e, func() uint64 { return uint64(n.config().Raftstore.Capacity) })
	e.space, e.cores = n.space, n.cores
	return n, nil
}

// openWithRoom opens the engines. If the disk is too full to open existing data, it waits for free space: if
// the process exited instead, its supervisor would restart it again and again.
func (n *Node) openWithRoom(ctx context.Context) error {
	old := hasData(n.cfg.Storage.DataDir)
	if old {
		n.space.reserve.Begin()
	}
	for {
		err := n.engines.open()
		if !files.IsFull(err) || !old {
			return err
		}
		n.engines.close()
		n.engines.forget()
		n.logger.Error("the disk is full, and nothing is left in reserve: the store starts when some space is free",
			zap.String("data-dir", n.cfg.Storage.DataDir), zap.Error(err))
		_ = n.listener.Close() // clients and stores would wait for answers
		select {
		case <-time.After(roomWait):
		case <-ctx.Done():
			return err
		}
		if n.listener, err = rpc.Listen(n.listener.Addr().String()); err != nil {
			return err
		}
	}
}

// roomWait is the delay between two attempts to start on a full disk.
const roomWait = 5 * time.Second

// begin writes the number of this start to the directory, and reads what the directory records of the
// cluster's data.
func (n *Node) begin() (err error) {
	if n.identity.starts, err = n.engines.directory().BeginStart(rand.Uint64); err != nil {
		return err
	}
	kind, err := n.engines.directory().Data()
	if err != nil {
		return err
	}
	n.kind.machine = datakind.New(kind)
	n.kind.held.Store(kind)
	if err := n.loadSafePoint(); err != nil {
		return err
	}
	return n.loadAccess()
}

func (n *Node) disk() (*raftstore.Disk, error) {
	dir, err := snapfile.OSDir(filepath.Join(n.cfg.Storage.DataDir, "snap"))
	if err != nil {
		return nil, err
	}
	if n.snapshots, err = snapfile.New(dir); err != nil {
		return nil, err
	}
	n.snapshots.MakeRoomBy(n.space.reserve.MakeRoom)
	if stager, ok := n.engines.dataEngine.(engine.Stager); ok {
		n.snapshots.StageIn(stager)
	}
	return &raftstore.Disk{RaftLog: n.engines.raftLog, Data: n.engines.dataEngine, Snapshots: n.snapshots}, nil
}

// convertFiles makes the changes of formats that wait for the registration: it turns on encryption, and
// moves the raft log to segments. It passes the new engines to their users.
func (n *Node) convertFiles(disk *raftstore.Disk) error {
	reopened, err := n.engines.beginEncryption()
	if err != nil {
		return err
	}
	if reopened {
		again, err := n.disk()
		if err != nil {
			return err
		}
		disk.Data, disk.Snapshots = again.Data, again.Snapshots
	}
	if err := n.engines.moveLog(); err != nil {
		return err
	}
	disk.RaftLog = n.engines.raftLog
	n.identity.starts.MoveTo(n.engines.raftLog)
	return nil
}

// assemble creates raftstore, transport and server, which refer to each other.
func (n *Node) assemble(disk *raftstore.Disk, cp ControlPlane, reg *prometheus.Registry) (err error) {
	id := n.identity.StoreId
	if every := n.cfg.Raftstore.StoreHeartbeatEvery(); every < n.cfg.Raftstore.StoreHeartbeatInterval.Duration {
		n.logger.Warn("the store reports to the scheduler more often than configured, which would take it for disconnected otherwise",
			zap.Stringer("raftstore.pd-store-heartbeat-tick-interval", n.cfg.Raftstore.StoreHeartbeatInterval),
			zap.Duration("reports every", every))
	}
	n.memory = newMemoryGuard(n.cfg)
	n.memory.release = n.flushEngines
	n.traffic = traffic.NewRecorder(rand.Uint64, time.Now)
	n.feeds = cdc.NewFeeds(n.feedLimits(), n.copyTime, n.safePoint.oldestHeld, n.logger)
	storeMetrics := raftstore.NewMetrics(reg)
	n.store, err = raftstore.Open(raftstore.Options{
		Machine: raftstore.MachineConfig(n.cfg, id, uint64(time.Now().UnixNano())), LogRefusals: true,
		RaftWorkers: raftstore.WorkersFor(n.cores),
		Limits:      n.limits(), SnapshotAge: n.cfg.Raftstore.SnapGCTimeout.Duration,
		Tick: n.cfg.Raftstore.BaseTickInterval.Duration, StoreHeartbeatInterval: n.cfg.Raftstore.StoreHeartbeatEvery(),
		Stats: n.stats, Flow: n.flow, Disk: disk, Scheduler: reporting{cp, n}, Clock: raftstore.Boottime,
		Logger:    n.logger,
		Metrics:   storeMetrics,
		Transport: raftstore.TransportFunc(n.send), Observed: n.feeds.Observed,
	})
	if err != nil {
		return err
	}
	n.engines.fault.tell(n.store.Fail)
	n.transport, err = transport.New(transport.Options{
		StoreID: id, ClusterID: n.identity.ClusterId, Start: n.identity.starts.Number(),
		Resolver: resolver{cp}, Dial: n.dial, Snapshots: disk.Snapshots,
		Handler: n.store.Router, Logger: n.logger, Metrics: reg, Limits: transportLimits(n.cfg),
	})
	if err != nil {
		return err
	}
	maxEntry := uint64(n.cfg.Raftstore.RaftEntryMaxSize)
	n.kv = raftkv.New(n.store.Router, n.engines.dataEngine, id, maxEntry, raftstore.Boottime)
	n.kv.Measure(raftkv.NewMetrics(reg))
	n.kv.Record(n.traffic)
	n.splitByLoad(&n.cfg.Split)
	n.server = server.NewServer(n.kv, n.serverDependencies(reg, storeMetrics))
	n.storeMetrics.Store(storeMetrics)
	n.server.SetSlow(n.cfg.SlowLogThreshold.Duration)
	n.kv.ServeClosed(n.server.Closed().ClosedAt)
	reg.MustRegister(n.server.Closed())
	n.store.WhenLeading(n.leads)
	reg.MustRegister(n.identity.security.Metrics()...)
	reg.MustRegister(n.grants.trail.Metrics()...)
	reg.MustRegister(collector{n}, n.feeds, n.keyspaces.refused)
	if n.status != nil {
		n.status.handle(n, reg)
	}
	n.grpc = server.NewGRPC(n.server,
		server.GRPCConfig{
			Security: n.identity.security, Forwards: n.otherStore, Missing: n.catchUp.missing,
			MaxRecvSize: int(n.cfg.Server.MaxMessageSize), MaxConnections: n.cfg.Server.MaxConnections,
			ReceiveWindow: int(n.cfg.ReceiveWindow()), RequestHeartbeat: n.store.RequestHeartbeat,
		})
	return nil
}

// startWorkers starts the store's background work.
func (n *Node) startWorkers(pins *files.Pins, reg prometheus.Registerer) {
	n.prober.logger, n.prober.try, n.prober.changed = n.logger, n.tryRequest, n.setStuck
	n.workers.run(n.prober.run)
	n.workers.run(n.measureCPU)
	n.workers.run(n.watchStalls)
	n.workers.run(n.keepRecord)
	n.workers.run(n.atHeartbeats)
	n.workers.run(n.awaitCatchUp)
	n.workers.run(n.collectTables)
	n.workers.run(n.countFullKeyspaces)
	n.workers.run(n.purgeKeyspaces)
	n.workers.run(n.eraseKeyspaces)
	n.workers.run(n.engines.collectLog)
	n.workers.run(n.engines.keepEncrypted)
	n.workers.run(func(ctx context.Context) { n.engines.watchDirectories(ctx, pins) })
	n.workers.run(func(ctx context.Context) { n.engines.damage.deliver(ctx, n.store) })
	n.workers.run(func(ctx context.Context) { n.space.watch(ctx, n.store) })
	n.startReclaim(reg)
	n.startGC(reg)
}
