// Package local runs a whole cluster inside this process: schedulers and stores on loopback, with the real
// network code, real raft, and disks in a directory or in memory. Package shoaltest uses it for Go tests, and
// `shoal playground --in-process` for a first look at Shoal.
//
// The schedulers start first and all at once, because they elect their leader together (schedulers.go). The
// stores follow one after the other; the first one bootstraps the cluster. Stores can be stopped, started
// again and cut off from each other.
//
// Close stops everything that was started here and leaves no goroutine running.
package local

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/services/gateway"
)

// Options configure a cluster.
type Options struct {
	// Stores and Schedulers are the numbers of stores and schedulers; 0 means 3 stores and 1 scheduler.
	Stores, Schedulers int
	// Dir holds all data; it must exist. Each store and scheduler has a directory with its own name in it.
	Dir string
	// InMemory keeps the stores' data in memory. A stopped store keeps its data until Close. The schedulers
	// always use the disk.
	InMemory bool
	// Config is the configuration of every store, except addresses and directories; nil means
	// config.NewTestConfig.
	Config *config.Config
	// Scheduler is the configuration of every scheduler, except name, group, addresses and directory. If
	// MaxReplicas is 0, it becomes 3, or Stores if that is less. For TLS, both configurations name certificates.
	Scheduler server.Config
	// Listen returns the addresses for the store or scheduler with this name; nil means free ports of the
	// loopback interface.
	Listen func(part string) Listen
	// Logger makes the logger for the store or scheduler with this name; nil means no logs.
	Logger func(part string) *zap.Logger
	// NodeOptions apply to every store.
	NodeOptions []node.Option
	// HTTP is the host:port of a gateway that serves the keys over HTTP, as `shoal http` does; the port may be
	// 0. Empty means no gateway. A gateway uses TiKV's client, and sets that library's global logger and
	// certificates.
	HTTP string
}

// Listen holds the addresses of a store or scheduler, host:port each. Port 0 means a free one.
type Listen struct {
	// Addr is for clients and stores.
	Addr string
	// Other is for the other schedulers, or for a store's status page.
	Other string
}

func anyPort(string) Listen { return Listen{Addr: "127.0.0.1:0", Other: "127.0.0.1:0"} }

// withPort replaces port 0 by a free port that the operating system never assigns. It could give one of its
// own choice to another socket while a store is stopped, and the store could then not start again.
func withPort(addr string) (string, error) {
	host, found := strings.CutSuffix(addr, ":0")
	if !found {
		return addr, nil
	}
	free, err := rpc.FreeAddresses(strings.Trim(host, "[]"), 1)
	return strings.Join(free, ""), err
}

func silence(string) *zap.Logger { return zap.NewNop() }

// defaults fills in the options that are not set.
func (o *Options) defaults() {
	if o.Stores == 0 {
		o.Stores = 3
	}
	if o.Schedulers == 0 {
		o.Schedulers = 1
	}
	if o.Scheduler.MaxReplicas == 0 {
		o.Scheduler.MaxReplicas = min(3, o.Stores)
	}
	if o.Config == nil {
		o.Config = config.NewTestConfig()
	}
	if o.Listen == nil {
		o.Listen = anyPort
	}
	if o.Logger == nil {
		o.Logger = silence
	}
}

// SchedulerName returns the name of scheduler i, counted from 0, among n of them.
func SchedulerName(i, n int) string {
	if n == 1 {
		return "scheduler"
	}
	return fmt.Sprintf("scheduler-%d", i+1)
}

// StoreName returns the name of store i, counted from 0.
func StoreName(i int) string { return fmt.Sprintf("store-%d", i+1) }

// Cluster is one running cluster. Its methods are safe for concurrent use.
type Cluster struct {
	opts       Options
	schedulers []*server.Server // the running ones; fixed when Start returns
	mu         sync.Mutex       // guards stores; held while a store starts or stops
	stores     []*store
	gateway    *gateway.Gateway // nil without Options.HTTP
	fatal      chan error
	closing    chan struct{} // closed when Close begins
	closeOnce  sync.Once
	watchers   sync.WaitGroup
	// stopSweepers has a function for the sweeper of leases beside each scheduler.
	stopSweepers []func()

	netMu sync.RWMutex
	side  map[uint64]int // the group of each store id; nil without a partition
}

// Start starts a cluster. It returns when all stores and schedulers serve, and fails if ctx ends earlier.
// WaitWhole waits for the replicas.
func Start(ctx context.Context, opts Options) (_ *Cluster, err error) {
	if err := files.CheckPath(opts.Dir); err != nil {
		return nil, errors.Annotate(err, "local.Options.Dir")
	}
	opts.defaults()
	c := &Cluster{opts: opts, fatal: make(chan error, 1), closing: make(chan struct{})}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	if err := c.startSchedulers(ctx); err != nil {
		return nil, err
	}
	for i := range opts.Stores {
		c.stores = append(c.stores, opts.newStore(StoreName(i), opts.Listen(StoreName(i))))
		if err := c.StartStore(ctx, i); err != nil {
			return nil, err
		}
	}
	if opts.HTTP != "" {
		c.gateway, err = gateway.Start(gateway.Options{
			Addr: opts.HTTP, PD: c.PD(), Files: opts.Config.Security.Files(), Logger: opts.Logger("gateway"),
		})
		if err != nil {
			return nil, errors.Annotate(err, "gateway")
		}
		c.watch("gateway", c.gateway.Fatal(), c.closing)
	}
	return c, nil
}

func (o *Options) newStore(name string, at Listen) *store {
	return &store{name: name, dir: filepath.Join(o.Dir, name), listen: at, log: memdb.New(), data: memdb.New()}
}

// AddStore starts one more store, with a name that no other store has. It gets the next free index.
func (c *Cluster) AddStore(ctx context.Context, name string, at Listen) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.stores, func(s *store) bool { return s.name == name }) {
		return errors.Errorf("there is a %s already", name)
	}
	select {
	case <-c.closing:
		return errors.New("the cluster is closed")
	default:
	}
	s := c.opts.newStore(name, at)
	if err := c.start(ctx, s); err != nil {
		return errors.Annotate(err, name)
	}
	c.stores = append(c.stores, s)
	return nil
}

// RemoveStore stops a store permanently; the indexes of later stores move down by one. Its data on disk
// stays. The scheduler should have drained the store before.
func (c *Cluster) RemoveStore(name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.stores, func(s *store) bool { return s.name == name })
	if i < 0 || len(c.stores) == 1 {
		return errors.Errorf("there is no %s that could be removed: a cluster keeps one store at least", name)
	}
	c.stores[i].stop()
	c.stores = slices.Delete(c.stores, i, i+1)
	return nil
}

// StartStore starts a stopped store again, with its old addresses and data. Stores are counted from 0.
func (c *Cluster) StartStore(ctx context.Context, i int) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, err := c.at(i)
	if err != nil || s.node != nil {
		return err
	}
	select {
	case <-c.closing:
		return errors.New("the cluster is closed")
	default:
	}
	return errors.Annotate(c.start(ctx, s), s.name)
}

func (c *Cluster) start(ctx context.Context, s *store) (err error) {
	cfg := *c.opts.Config
	if cfg.Server.Addr, err = withPort(s.listen.Addr); err != nil {
		return err
	}
	if cfg.Server.StatusAddr, err = withPort(s.listen.Other); err != nil {
		return err
	}
	cfg.Server.AdvertiseAddr, cfg.Server.AdvertiseStatusAddr = "", ""
	cfg.Storage.DataDir = s.dir
	cfg.PD.Endpoints = strings.Split(c.PD(), ",")
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.LimitMemory(max(c.opts.Stores, len(c.stores)))
	logger := c.opts.Logger(s.name)
	security, err := rpc.NewSecurity(cfg.Security.Files(), logger)
	if err != nil {
		return err
	}
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, security) }
	if s.scheduler, err = client.New(ctx, cfg.PD.Endpoints, dial, logger); err != nil {
		return err
	}
	opts := append(slices.Clone(c.opts.NodeOptions), node.WithSecurity(security),
		node.WithFilter(func(m *raft_serverpb.RaftMessage) bool { return c.passes(m) }))
	if c.opts.InMemory {
		s.log, s.data = s.log.Reopen(), s.data.Reopen()
		opts = append(opts, node.WithEngines(s.log, s.data))
	}
	if s.node, err = node.Start(ctx, &cfg, s.scheduler, logger, registry(), opts...); err != nil {
		s.scheduler.Close()
		s.node = nil
		return err
	}
	s.id, s.listen = s.node.ID(), Listen{Addr: s.node.Addr(), Other: s.node.StatusAddr()}
	s.stopped = make(chan struct{})
	c.watch(s.name, s.node.Fatal(), s.stopped)
	return nil
}

// registry returns a registry for one store or scheduler, with the metrics of the process in it.
func registry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// watch forwards the failure of a store or scheduler until it is stopped. Only the first failure is reported,
// because the caller then closes the cluster.
func (c *Cluster) watch(name string, failed <-chan error, stopped <-chan struct{}) {
	c.watchers.Go(func() {
		select {
		case <-stopped:
		case err := <-failed:
			select {
			case c.fatal <- errors.Annotatef(err, "%s cannot go on", name):
			default:
			}
		}
	})
}

// Fatal delivers the first error that stops a store or scheduler; the caller should then close the cluster.
func (c *Cluster) Fatal() <-chan error { return c.fatal }

// StopStore stops a store and keeps its data. It does nothing if the store is stopped already.
func (c *Cluster) StopStore(i int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, err := c.at(i)
	if err == nil {
		s.stop()
	}
	return err
}

// store is one store, running or stopped.
type store struct {
	name, dir string
	listen    Listen // stays the same over restarts
	log, data *memdb.DB
	node      *node.Node // nil while stopped
	scheduler *client.Client
	stopped   chan struct{} // closed when the store stops
	id        uint64
}

func (s *store) stop() {
	if s.node != nil {
		close(s.stopped)
		s.node.Close()
		s.scheduler.Close()
		s.node = nil
	}
}

func (c *Cluster) at(i int) (*store, error) {
	if i < 0 || i >= len(c.stores) {
		return nil, errors.Errorf("there is no store %d: the cluster has stores 0 to %d", i, len(c.stores)-1)
	}
	return c.stores[i], nil
}

// Partition makes the stores drop raft messages between different groups; a store in no group is isolated.
// Clients and the scheduler still reach all stores.
func (c *Cluster) Partition(groups ...[]int) error {
	side := make(map[uint64]int)
	c.mu.Lock()
	for i, s := range c.stores {
		side[s.id] = -1 - i
	}
	for g, members := range groups {
		for _, i := range members {
			s, err := c.at(i)
			if err != nil {
				c.mu.Unlock()
				return err
			}
			side[s.id] = g
		}
	}
	c.mu.Unlock()
	c.netMu.Lock()
	defer c.netMu.Unlock()
	c.side = side
	return nil
}

// Heal ends all partitions.
func (c *Cluster) Heal() {
	c.netMu.Lock()
	defer c.netMu.Unlock()
	c.side = nil
}

func (c *Cluster) passes(m *raft_serverpb.RaftMessage) bool {
	c.netMu.RLock()
	defer c.netMu.RUnlock()
	return c.side == nil || c.side[m.FromPeer.GetStoreId()] == c.side[m.ToPeer.GetStoreId()]
}

// PD returns the schedulers' addresses for clients, host:port separated by commas.
func (c *Cluster) PD() string {
	var addrs []string
	for _, s := range c.schedulers {
		_, addr, _ := strings.Cut(s.ClientURL(), "://")
		addrs = append(addrs, addr)
	}
	return strings.Join(addrs, ",")
}

// HTTP returns the URL of the gateway, such as http://127.0.0.1:8379; it is empty without Options.HTTP.
func (c *Cluster) HTTP() string {
	if c.gateway == nil {
		return ""
	}
	return c.gateway.URL()
}

// Addrs returns the addresses of all stores, including stopped ones.
func (c *Cluster) Addrs() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var addrs []string
	for _, s := range c.stores {
		addrs = append(addrs, s.listen.Addr)
	}
	return addrs
}

// WaitWhole waits until the region of a new cluster has all its replicas, or ctx ends.
func (c *Cluster) WaitWhole(ctx context.Context) error {
	want := min(c.opts.Scheduler.MaxReplicas, c.opts.Stores)
	for {
		regions, err := c.stores[0].scheduler.ScanRegions(ctx, nil, nil, 1)
		if err == nil && len(regions) == 1 && len(regions[0].Meta.Peers) == want && len(regions[0].Pending) == 0 &&
			!slices.ContainsFunc(regions[0].Meta.Peers, isNoVoter) {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Errorf("the cluster is not whole in time: region %v, %v", regions, err)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// isNoVoter reports whether a replica is still joining. Until it votes, the loss of another one ends the
// majority.
func isNoVoter(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_Voter }

// Close stops the gateway, the stores, and then the schedulers that they report to. Data on disk stays.
func (c *Cluster) Close() {
	c.closeOnce.Do(func() {
		close(c.closing)
		if c.gateway != nil {
			c.gateway.Close()
		}
		for _, stop := range c.stopSweepers {
			stop()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		var stopping sync.WaitGroup
		for _, s := range c.stores {
			stopping.Go(s.stop)
		}
		stopping.Wait()
		for _, s := range c.schedulers {
			stopping.Go(s.Close)
		}
		stopping.Wait()
		c.watchers.Wait()
	})
}
