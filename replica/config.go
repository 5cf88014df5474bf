package replica

import (
	"cmp"
	"context"
	"io"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"net"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/memnet"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/rpc"
)

// Config describes a host. Dir, Addr and New are required.
type Config struct {
	// Dir is the data directory. A new one makes a new host, whatever its address.
	Dir string
	// Addr is where the other hosts reach this one, and identifies it as a Member. If it is another one than at
	// the last start with Dir, the host announces it to the others.
	Addr string
	// Name labels the host in Status and in events, on all members. It need not be unique, and may change at a
	// restart. It has at most 256 bytes.
	Name string
	// Listen is where the host listens, if this is not Addr: for example ":7000" behind an address translation.
	Listen string
	// New returns a state machine in its first state, for the host's replica of a group. It is called when the
	// host starts, when a group is created, and when a group adds this host.
	New func(group uint64) StateMachine

	// TLS encrypts all connections. Without it, hosts accept every connection.
	TLS TLS
	// Network replaces TCP.
	Network Network
	// InMemory keeps in memory what would be in Dir, for tests. Dir is not used.
	InMemory bool

	// Log, Stable, Snapshots and Data replace parts of Dir by stores of your own. Each one that is nil stays in
	// Dir. Data holds the commands since the last snapshot, and the uploads of Group.Restore.
	//
	// The first start marks each store as this host's. A later start fails if a store is empty, belongs to
	// another host, or was added or left out since. To change stores, remove the host from its groups, and add
	// it again with an empty Dir and empty stores. The host does not close them: do that after Host.Close has
	// returned nil, or Start an error.
	Log       LogStore
	Stable    StableStore
	Snapshots SnapshotStore
	Data      engine.Engine

	// ElectionTimeout is the least time without a leader after which another host campaigns (1 s). All hosts
	// should have the same value, which must be much longer than a message and a sync take.
	ElectionTimeout time.Duration
	// Logger receives warnings and errors (standard error).
	Logger *slog.Logger
	// Metrics receives the host's metrics. They replace those of a host that has ended. Running hosts cannot
	// share a registry.
	Metrics prometheus.Registerer
	// Trace receives the decisions of all groups as JSON lines, to debug the library. It must not block.
	Trace io.Writer
	Settings
}

// TLS names PEM files. Each host accepts only hosts whose certificates are signed by the same authority. The
// files may be replaced while the host runs.
type TLS struct{ CA, Cert, Key string }

// Settings can change while the host runs; see Host.Configure. A zero field has its default.
type Settings struct {
	// SnapshotBytes is the least size of the commands after which a group writes another snapshot (4 MiB). A
	// large state is written only after as many bytes of commands as it has itself.
	SnapshotBytes uint64
	// MaxWaitingBytes limits the size of the commands of a group that wait for a result (64 MiB). Further ones
	// are rejected with ErrBusy.
	MaxWaitingBytes uint64
	// KeepBytes limits the log that is kept for a member that is behind (72 MiB). It receives a snapshot if it
	// needs more.
	KeepBytes uint64
	// HangTimeout is the time without progress after which a state machine counts as hanging (3 s). Then the
	// commands that wait for it end as Undetermined, and another member leads. ApplyBatch has this time for each
	// of its commands, and Restore has no limit. But if one of these two calls takes longer than HangTimeout, a
	// member that has applied more takes over the leadership.
	HangTimeout time.Duration
}

// Network makes connections between hosts.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// MemoryNetwork returns a network for the hosts of a test. Addresses can be any names.
func MemoryNetwork() Network { return new(memnet.Network) }

func (s *Settings) fill() {
	s.SnapshotBytes = cmp.Or(s.SnapshotBytes, 4<<20)
	s.MaxWaitingBytes = cmp.Or(s.MaxWaitingBytes, 64<<20)
	s.KeepBytes = cmp.Or(s.KeepBytes, uint64(72*config.MiB))
	if s.HangTimeout <= 0 {
		s.HangTimeout = 3 * time.Second
	}
}

func (c *Config) electionTimeout() time.Duration { return cmp.Or(c.ElectionTimeout, time.Second) }

// ticks is the number of raft's ticks in an election timeout.
const ticks = 10

// maxName limits Config.Name.
const maxName = 256

func (c *Config) check() error {
	switch {
	case c.Addr == "" || c.New == nil:
		return errors.New("replica.Config needs Addr and New")
	case c.Dir == "" && !c.InMemory:
		return errors.New("replica.Config needs Dir, or InMemory for a test")
	case len(c.Name) > maxName:
		return errors.Errorf("replica.Config.Name has %d bytes, but may have at most %d", len(c.Name), maxName)
	case c.ElectionTimeout != 0 && c.ElectionTimeout < 10*time.Millisecond:
		return errors.Errorf("replica.Config.ElectionTimeout is %v, but must be at least 10 ms", c.ElectionTimeout)
	}
	if err := files.CheckPath(c.Dir); err != nil && !c.InMemory {
		return errors.Annotate(err, "replica.Config.Dir")
	}
	if c.Listen == "" {
		c.Listen = c.Addr
	}
	c.fill()
	return errors.Annotate(c.files().Check("CA", "Cert", "Key"), "replica.Config.TLS")
}

// ownStores names the stores that the user supplies. It is empty if there are none.
func (c *Config) ownStores() string {
	var names []string
	for i, set := range []bool{c.Log != nil, c.Stable != nil, c.Snapshots != nil, c.Data != nil} {
		if set {
			names = append(names, []string{"Log", "Stable", "Snapshots", "Data"}[i])
		}
	}
	return listed(names)
}

func (c *Config) files() rpc.Files { return rpc.Files{CA: c.TLS.CA, Cert: c.TLS.Cert, Key: c.TLS.Key} }

// storeConfig returns the configuration of the store beneath the groups.
func (c *Config) storeConfig() *config.Config {
	cfg := config.Default()
	cfg.DivideMemory()
	if c.ElectionTimeout != 0 {
		cfg.Raftstore.BaseTickInterval.Duration = c.ElectionTimeout / ticks
		cfg.Raftstore.ElectionTimeoutTicks = ticks
		cfg.Raftstore.MaxLeaderLease.Duration = c.ElectionTimeout / ticks * 7
	}
	cfg.Raftstore.RaftLogGcSizeLimit = config.Size(c.KeepBytes)
	return cfg
}
