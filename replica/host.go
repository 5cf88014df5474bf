package replica

import (
	"cmp"
	"context"
	stderrors "errors"
	"iter"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/raftstore"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/replica/internal/machine"
	"github.com/shoal-kv/shoal/rpc"
)

// A group is a region of Shoal's own store that never splits. Its data are the commands since the last
// snapshot, each under a key with its place in the log, and the snapshot itself. So all that the store does
// for its regions serves groups, without a second implementation: one sync for all writes, leases, transfers
// of snapshots, compaction of the log, recovery after a crash. The way of a command:
//
//	Apply    queue.go: commands of concurrent callers become one write
//	write    the raftstore replicates it, and writes it to the data engine
//	machine  follow.go: the group's goroutine receives it in memory, or reads the engine if it is far behind,
//	         and calls the state machine (package machine)
//	result   machine.Calls finds the caller by the command's place in the log
//
// The price is that a host writes each command to two logs: to the raft log, with a sync, and to the data
// engine, without one.

// Host is a process's part of any number of groups. They share one log, one sync for all commands that wait,
// and the connections to each other host.
type Host struct {
	cfg Config
	// only, unless 0, is the only group that the host accepts.
	only     uint64
	number   uint64
	moves    uint64 // how often the address has changed
	security rpc.Security
	logger   *zap.Logger
	trace    *tracer // nil without a trace
	settings atomic.Pointer[Settings]
	clock    func() raftmachine.Instant

	disk
	listener  net.Listener
	store     *raftstore.Store
	started   atomic.Bool // set when store is set
	transport *transport.Transport
	grpc      *grpc.Server
	book      book
	profiles  profiles
	observers observers
	received  received
	// alive is when each other host has sent its last sign of life, by its number.
	alive sync.Map
	// waiters has unused values of *waiter. Hosts do not share them, because a channel that was made in a
	// bubble of testing/synctest must not leave it.
	waiters sync.Pool
	// running are the goroutines that end with the host.
	running sync.WaitGroup
	// ctx ends with the host.
	ctx    context.Context
	cancel context.CancelFunc

	// regions has the groups with a replica on this host, by the region's ID.
	regions sync.Map
	conns   rpc.Conns[string]
	mu      sync.Mutex // guards the following fields
	groups  map[uint64]*Group
	pending map[uint64]*creation
	// hints are addresses at which there may be hosts that have moved.
	hints  []string
	closed bool

	// leaving is set when the host proposes no more commands, because it closes.
	leaving                   atomic.Bool
	disconnectOnce, closeOnce sync.Once
	closing                   closing
}

// Start starts a host with all groups that its directory has.
func Start(c Config) (*Host, error) {
	return start(c, 0, raftstore.Boottime)
}

func start(c Config, only uint64, clock func() raftmachine.Instant) (_ *Host, err error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	logger, err := newLogger(c.Logger)
	if err != nil {
		return nil, err
	}
	h := &Host{
		cfg: c, only: only, logger: logger, clock: clock,
		groups: make(map[uint64]*Group), pending: make(map[uint64]*creation),
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			_ = h.Close()
		}
	}()
	h.waiters.New = newWaiter
	h.profiles.wake = make(chan struct{}, 1)
	h.settings.Store(&h.cfg.Settings)
	if c.Trace != nil {
		h.trace = &tracer{h: h, to: c.Trace}
	}
	if h.security, err = rpc.NewSecurity(c.files(), logger); err != nil {
		return nil, err
	}
	if h.listener, err = h.listen(); err != nil {
		return nil, err
	}
	if err = h.openDisk(); err != nil {
		return nil, err
	}
	if err = h.load(); err != nil {
		return nil, errors.Annotate(err, cmp.Or(c.Dir, c.Addr))
	}
	if err = h.startStore(); err != nil {
		return nil, err
	}
	if err = h.watchDirectory(); err != nil {
		return nil, err
	}
	h.watchStores()
	h.running.Go(h.supervise)
	h.running.Go(h.claimAddresses)
	h.running.Go(h.exchangeProfiles)
	h.running.Go(h.collectLog)
	h.running.Go(h.collectSnapshots)
	if h.security.Enabled() {
		h.registry().MustRegister(h.security.Metrics()...)
		h.running.Go(h.announceExpiry)
	}
	if h.moves > 0 {
		h.running.Go(h.announce)
	}
	h.serve()
	h.running.Go(h.awaitFailure)
	return h, nil
}

// load reads what the disk knows of this host and of the others.
func (h *Host) load() error {
	if err := cmp.Or(h.book.load(h.data), h.loadProfiles()); err != nil {
		return err
	}
	id, err := h.identify()
	if err != nil {
		return err
	}
	if id.Addr != h.cfg.Addr {
		if err := h.adopt(&id); err != nil {
			return err
		}
	}
	h.number, h.moves = id.Number, id.Moves
	if h.storedLog != nil {
		if err := h.storedLog.load(); err != nil {
			return err
		}
	}
	if h.outboard == nil {
		return nil
	}
	return h.outboard.Load(id.Number)
}

func (h *Host) listen() (net.Listener, error) {
	if h.cfg.Network != nil {
		return h.cfg.Network.Listen(h.cfg.Listen)
	}
	return rpc.Listen(h.cfg.Listen)
}

// dial returns a connection to another host, which is made at the first use.
func (h *Host) dial(addr string) (*grpc.ClientConn, error) {
	if h.cfg.Network != nil {
		return rpc.Dial(addr, h.security, grpc.WithContextDialer(h.cfg.Network.Dial))
	}
	return rpc.Dial(addr, h.security)
}

// announceExpiry logs a warning while the end of the host's certificate is near.
func (h *Host) announceExpiry() {
	for running := true; running; running = wait.Sleep(h.ctx, time.Minute) {
		h.security.Expiry()
	}
}

// serve answers other hosts from now on.
func (h *Host) serve() {
	h.grpc = grpc.NewServer(append(rpc.ServerOptions(h.security), grpc.WaitForHandlers(true))...)
	h.register(h.grpc)
	h.running.Go(func() {
		if err := h.grpc.Serve(h.listener); err != nil && !stderrors.Is(err, grpc.ErrServerStopped) {
			h.logger.Error("this host cannot be reached any more", zap.Error(err))
		}
	})
}

// Group returns the group with this number. It need not exist yet: Group.Read and Group.Apply then wait.
func (h *Host) Group(number uint64) *Group {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.groupLocked(number)
}

func (h *Host) groupLocked(number uint64) *Group {
	g := h.groups[number]
	if g == nil {
		g = newGroup(h, number)
		if h.closed {
			g.end(ErrClosed)
		}
		h.groups[number] = g
	}
	return g
}

// Groups returns the groups that have a replica on this host, in the order of their numbers.
func (h *Host) Groups() iter.Seq[*Group] {
	return func(yield func(*Group) bool) {
		for _, g := range h.sorted() {
			if g.hasReplica() && !yield(g) {
				return
			}
		}
	}
}

// sorted returns all groups that were asked for, or have a replica here.
func (h *Host) sorted() (all []*Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, number := range slices.Sorted(maps.Keys(h.groups)) {
		all = append(all, h.groups[number])
	}
	return all
}

// attach gives a group its region on this host. It is called before the group's first commands.
func (h *Host) attach(r *metapb.Region) {
	number, ok := machine.NumberOf(r)
	if !ok {
		h.logger.Error("a region belongs to no group", zap.Uint64("region", r.Id))
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.groupLocked(number)
	if old := g.region.Load(); old == r.Id {
		g.removed.Store(false)
		return
	} else if old != 0 {
		if !g.removed.Load() {
			h.logger.Error("two groups with the same number were created, and this host keeps the first one",
				zap.Uint64("group", number))
			return
		}
		h.dropLocked(g, ErrDeleted)
		g = h.groupLocked(number)
	}
	g.begin(r.Id)
}

// expectReplica is called before a snapshot creates a replica. Its installation syncs the mark.
func (h *Host) expectReplica(region uint64) error {
	batch := h.data.NewBatch()
	defer func() { _ = batch.Close() }()
	machine.MarkUnverified(batch, region)
	return batch.Commit(false)
}

// Configure replaces the settings of a running host.
func (h *Host) Configure(s Settings) {
	s.fill()
	h.settings.Store(&s)
	cfg := h.cfg
	cfg.Settings = s
	h.store.Configure(storeSettings(&cfg, h.number))
}

// conn returns the connection for commands to the host at addr.
func (h *Host) conn(addr string) (*grpc.ClientConn, error) {
	c, err := h.conns.Get(addr, h.dial)
	if err == rpc.ErrConnsClosed {
		return nil, ErrClosed
	}
	return c, err
}

// hold keeps the disk open until the caller calls running.Done, which it must do when the host ends at the
// latest. hold returns false if the host has ended.
func (h *Host) hold() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.running.Add(1)
	}
	return !h.closed
}

// end makes all calls of all groups return, now and later.
func (h *Host) end(cause error) {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.cancel()
	for _, g := range h.sorted() { // later ones end when they are created
		g.end(cause)
	}
}

// newNumber draws a random number, which is never 0 and has 63 bits.
func newNumber() uint64 { return rand.Uint64()>>1 | 1 }
