package server

import (
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/election"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule"
)

const (
	defaultTSOSaveInterval = 3 * time.Second
	minTSOSaveInterval     = 100 * time.Millisecond
	minLeaderLease         = 100 * time.Millisecond
)

// Clocks are the sources of the scheduler's time.
type Clocks struct {
	// Wall is the time of day, for timestamps and for display.
	Wall func() time.Time
	// Monotonic never steps, and continues while the machine is suspended. It measures leases and the silence of
	// stores. Only differences between its values have a meaning.
	Monotonic func() time.Time
}

// Config configures a scheduler. Name, DataDir and the listening URLs are required.
type Config struct {
	// Name is unique within the scheduler group.
	Name    string
	DataDir string
	// ClientURLs serve etcd, pdpb and HTTP; PeerURLs are for etcd's own replication. The advertised URLs default
	// to those on which the scheduler listens.
	ClientURLs, AdvertiseClientURLs []string
	PeerURLs, AdvertisePeerURLs     []string
	// InitialCluster lists the members of a new group as name=peer-url,…; empty means a group of one. Join lists
	// client URLs of a running group to join. At most one of them may be set. When the member has run, its data
	// directory determines the group: Join is then ignored, and InitialCluster only adds addresses at which
	// members that have moved may be found.
	InitialCluster, Join string
	// Peers replaces both: it has a peer URL of each member. A scheduler without data founds a group only if all
	// of them answer that they have none either. Otherwise it joins, in place of its former self, or waits.
	Peers []string
	// Security names the certificate files; without them all connections are in plain text. The scheme of the
	// URLs must match.
	Security rpc.Files
	// Encryption configures encryption at rest; it is off if zero.
	Encryption encryption.Config
	// ForceNewCluster makes the last survivor of a group continue alone with its data. It acts only once,
	// however often the scheduler is started with it.
	ForceNewCluster bool
	// Recover creates a new group for the cluster of these stores, whose schedulers have lost all their data.
	Recover []registration.Record
	// Schedule is the scheduling configuration that applies while nothing was set at run time; the default if
	// zero. MaxReplicas is the number of voters that a region should have; 3 if 0.
	Schedule    schedule.Config
	MaxReplicas int
	// Collecting configures gc.
	Collecting machine.GCConfig
	// TSOSaveInterval is how far ahead the bound of timestamps is saved. LeaderLease is how long a leader may
	// lead without renewing its lease. If 0, they are 3 s and 0.5 s.
	TSOSaveInterval, LeaderLease time.Duration
	// QuotaBackendBytes is the size at which the embedded etcd rejects the writes of other programs;
	// meta.DefaultQuota if 0.
	QuotaBackendBytes int64
	// Version, GitHash and BuildTime describe the build; the HTTP API shows them. Version is
	// feature.Version if empty.
	Version, GitHash, BuildTime string
	// Clocks default to the operating system's.
	Clocks Clocks
	// Registry collects the metrics for /metrics; a new one if nil.
	Registry *prometheus.Registry
	Logger   *zap.Logger
	// LogLevel is the level that the HTTP API shows and changes; nil if it cannot be changed.
	LogLevel *log.Level
	// RecentLog has the end of the log for the HTTP API; nil if the API does not show it.
	RecentLog *log.Recent
	// AuditRequired refuses a change whose record cannot be written to the audit trail. RedactInfoLog determines
	// how these records show users' keys.
	AuditRequired bool
	RedactInfoLog log.Redaction
	// EnablePprof opens /debug/pprof/ on the client URLs.
	EnablePprof bool
	// MaxConnections limits the connections to the client URLs; rpc.ClientConnections if 0.
	MaxConnections int
	// AllowedHosts are further names by which browsers may reach the client URLs without TLS.
	AllowedHosts []string
}

func (c Config) isOwnURL(url string) bool {
	return slices.Contains(c.ClientURLs, url) || slices.Contains(c.AdvertiseClientURLs, url)
}

// check sets the defaults, and returns an error for an invalid configuration.
func (c Config) check() (Config, error) {
	switch {
	case c.Name == "":
		return c, errors.New("the scheduler has no name")
	case c.DataDir == "":
		return c, errors.New("the scheduler has no data directory")
	case c.Join != "" && c.InitialCluster != "":
		return c, errors.New("a scheduler either joins a running group or begins one with its initial cluster: give one of them")
	case len(c.Peers) > 0 && c.Join+c.InitialCluster != "":
		return c, errors.New("with peers, a scheduler decides itself whether it joins: leave join and initial-cluster out")
	case c.ForceNewCluster && c.Join != "":
		return c, errors.New("force-new-cluster makes a scheduler go on alone, and join makes it a member of another group: give one of them")
	case c.Join != "" && slices.ContainsFunc(strings.Split(c.Join, ","), c.isOwnURL):
		return c, errors.Errorf("the scheduler cannot join itself: %s must name members that are running", c.Join)
	case len(c.Recover) > 0 && (c.Join != "" || c.ForceNewCluster):
		return c, errors.New("a recovery begins a new group: leave join and force-new-cluster out")
	case c.MaxReplicas < 0:
		return c, errors.Errorf("max replicas is %d; it must be at least 1", c.MaxReplicas)
	case c.Collecting.Enable && c.Collecting.LifeTime <= 0:
		return c, errors.Errorf("collections keep %v of the past; they must keep some", c.Collecting.LifeTime)
	case c.LeaderLease != 0 && c.LeaderLease < minLeaderLease:
		return c, errors.Errorf("the leader's lease is %v; it must be at least %v", c.LeaderLease, minLeaderLease)
	case c.TSOSaveInterval != 0 && c.TSOSaveInterval < minTSOSaveInterval:
		return c, errors.Errorf("the TSO save interval is %v; it must be at least %v", c.TSOSaveInterval, minTSOSaveInterval)
	}
	if err := c.Encryption.Validate(c.DataDir); err != nil {
		return c, err
	}
	if len(c.Recover) > 0 {
		c.InitialCluster, c.Peers = "", nil // the configuration is that of the lost group, whose other members join this one
	}
	if len(c.AdvertiseClientURLs) == 0 {
		c.AdvertiseClientURLs = c.ClientURLs
	}
	if len(c.AdvertisePeerURLs) == 0 {
		c.AdvertisePeerURLs = c.PeerURLs
	}
	if c.MaxReplicas == 0 {
		c.MaxReplicas = schedule.DefaultConfig().MaxReplicas
	}
	if c.TSOSaveInterval == 0 {
		c.TSOSaveInterval = defaultTSOSaveInterval
	}
	if c.LeaderLease == 0 {
		c.LeaderLease = election.DefaultLease
	}
	if c.Version == "" {
		c.Version = "None"
	}
	if c.Clocks.Wall == nil {
		c.Clocks.Wall = time.Now
	}
	if c.Clocks.Monotonic == nil {
		c.Clocks.Monotonic = bootTime
	}
	if c.Registry == nil {
		c.Registry = prometheus.NewRegistry()
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c, nil
}
