package schedulercmd

import (
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/election"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/server"
)

const minQuota, maxQuota = 16 * config.MiB, 1024 * config.GiB

// Config is the whole configuration of a scheduler, in TOML. URLs in a list are separated by commas, as in
// PD.
type Config struct {
	// Name is the name of this scheduler, unique within its group.
	Name string `toml:"name"`
	// DataDir is the directory with all data of the scheduler.
	DataDir string `toml:"data-dir"`
	// ClientURLs are the URLs on which the scheduler listens for clients and stores, separated by commas.
	ClientURLs string `toml:"client-urls"`
	// AdvertiseClientURLs are the URLs that clients and stores use. Empty means ClientURLs.
	AdvertiseClientURLs string `toml:"advertise-client-urls"`
	// PeerURLs are the URLs on which the scheduler listens for other schedulers.
	PeerURLs string `toml:"peer-urls"`
	// AdvertisePeerURLs are the URLs that other schedulers use. Empty means PeerURLs. A start with other ones
	// than before registers them in the group.
	AdvertisePeerURLs string `toml:"advertise-peer-urls"`
	// InitialCluster are the members of a new group, as name=peer-url,… Empty means this scheduler alone. Later
	// it changes no members, but schedulers whose addresses have all changed find each other by it.
	InitialCluster string `toml:"initial-cluster"`
	// Join are the client URLs of a running group that this scheduler joins. It has no effect after that.
	Join string `toml:"join"`
	// Peers replaces InitialCluster and Join where all schedulers must have the same configuration at every
	// start, as on Kubernetes. It has the advertised peer URL of each one. A scheduler without data founds a
	// cluster only if all answer that they have none either; otherwise it joins, in place of its former self, or
	// waits.
	Peers string `toml:"peers"`
	// Lease is the number of seconds for which a leader may lead without renewing its lease. It may be a
	// fraction. After the leader's death, the next leader waits for this time and a quarter more.
	Lease float64 `toml:"lease"`
	// TSOSaveInterval is the length of time for which timestamps are reserved in advance.
	TSOSaveInterval config.Duration `toml:"tso-save-interval"`
	// QuotaBackendBytes is the size at which the embedded etcd refuses the writes of programs that keep data in
	// it. The scheduler's own writes go on.
	QuotaBackendBytes config.Size `toml:"quota-backend-bytes"`
	// MemoryUsageLimit is the memory that the scheduler tries not to exceed. 0 means no limit. GOMEMLIMIT in the
	// environment takes precedence.
	MemoryUsageLimit config.Size `toml:"memory-usage-limit"`
	// MaxConnections is the maximum number of connections to the client URLs. 0 means half of the limit of open
	// files, but at most 20,000, and fewer with little memory.
	MaxConnections int `toml:"max-connections"`
	// EnablePprof opens /debug/pprof/ on the client URLs.
	EnablePprof bool         `toml:"enable-pprof"`
	Log         log.Config   `toml:"log"`
	Replication Replication  `toml:"replication"`
	GC          GC           `toml:"gc"`
	Security    Security     `toml:"security"`
	Audit       config.Audit `toml:"audit"`

	withoutEffect []string
}

// Security names the PEM files for TLS: all three, or none for plain text. With them every URL begins with
// https://. The files may be replaced while the scheduler runs.
type Security struct {
	daemon.Security
	// CertName lists where the name of a certificate is looked for, in order: uri-san, dns-san, cn. The first
	// two give names such as uri:spiffe://example.org/shop and dns:shop.example.org. It must be the same for
	// all stores and schedulers.
	CertName []string `toml:"cert-name"`
	// CertAllowedCN are the names that the certificates of clients, stores and other schedulers may have.
	// Empty means any name.
	CertAllowedCN []string `toml:"cert-allowed-cn"`
	// MemberNames are the names of the certificates of stores and schedulers; the scheduler's own name
	// always counts. If it is not empty, the scheduler accepts what only stores and schedulers send, such as the
	// registration of a store, from no other name.
	MemberNames []string          `toml:"member-names"`
	Encryption  encryption.Config `toml:"encryption"`
}

// Files returns the names for package rpc.
func (s *Security) Files() rpc.Files {
	return rpc.Files{
		CA: s.CACertPath, Cert: s.CertPath, Key: s.KeyPath, AllowedNames: s.CertAllowedCN, MemberNames: s.MemberNames,
		NameKinds: s.CertName,
	}
}

// GC configures the deletion of the old versions that transactions leave.
type GC struct {
	// Enable makes the scheduler run gc, because the disks would fill up otherwise. Once a client has run gc,
	// only clients run it, because they may keep more versions: see `shoal ctl gc`.
	Enable bool `toml:"enable"`
	// LifeTime is the least time for which old versions stay readable. Transactions that run for longer are
	// ended. It must be at least one minute. `shoal ctl gc keep` replaces it.
	LifeTime config.Duration `toml:"life-time"`
}

// Replication configures the number and the places of the copies of all data. The file of the leading
// scheduler decides each key until `shoal ctl config set` sets that key. Only that command lowers
// max-replicas.
type Replication struct {
	// MaxReplicas is the number of replicas of each region, as far as there are stores for them.
	MaxReplicas int `toml:"max-replicas"`
	// LocationLabels are the labels of stores in which the replicas of a region should differ, the most
	// important first. Empty means zone, rack and host.
	LocationLabels []string `toml:"location-labels"`
	// IsolationLevel is one of LocationLabels in which replicas must differ, even if some are missing then.
	IsolationLevel string `toml:"isolation-level"`
}

// schedule returns the scheduling configuration with the file's locations.
func (r *Replication) schedule() schedule.Config {
	c := schedule.DefaultConfig()
	c.LocationLabels, c.IsolationLevel = append(c.LocationLabels, r.LocationLabels...), r.IsolationLevel
	return c
}

// DefaultConfig is the configuration of a single scheduler on loopback.
func DefaultConfig() *Config {
	return &Config{
		Name:            "scheduler",
		DataDir:         "data/scheduler",
		ClientURLs:      "http://127.0.0.1:2379",
		PeerURLs:        "http://127.0.0.1:2380",
		Lease:           election.DefaultLease.Seconds(),
		TSOSaveInterval: config.Duration{Duration: 3 * time.Second},
		Log:             log.Default(),

		QuotaBackendBytes: meta.DefaultQuota,
		Replication:       Replication{MaxReplicas: 3, LocationLabels: []string{}},
		GC:                GC{Enable: true, LifeTime: config.Duration{Duration: 10 * time.Minute}},
		Security: Security{
			CertAllowedCN: []string{}, MemberNames: []string{},
			Security: daemon.NewSecurity(rpc.Files{}), CertName: []string{"cn"},
			Encryption: encryption.Default(),
		},
	}
}

// Load reads a TOML file over c.
func (c *Config) Load(file string) error { return config.Load(c, file) }

// Decode reads TOML over c and refuses keys that neither c nor PD has.
func (c *Config) Decode(text string) (err error) {
	c.withoutEffect, err = config.Decode(text, c, config.OnlyPD)
	if err == nil {
		c.withoutEffect, err = config.DecodeOldLog(text, &c.Log, c.withoutEffect)
	}
	return err
}

// WithoutEffect is the warning about keys of the file that have no effect; empty if there are none.
func (c *Config) WithoutEffect() string {
	warning := config.WithoutEffect(c.withoutEffect)
	if slices.ContainsFunc(c.withoutEffect, func(key string) bool {
		return key == "schedule" || strings.HasPrefix(key, "replication.")
	}) {
		warning += "; set those of [schedule] and [replication] with `shoal ctl config set`"
	}
	return warning
}

// Validate describes what is wrong, with key, value and limit.
func (c *Config) Validate() error {
	p := &config.Problems{}
	p.Add(c.Log.Validate())
	if c.Name == "" || strings.ContainsAny(c.Name, "=, ") {
		p.Addf("name is %q; it must not be empty nor hold '=', ',' or spaces", c.Name)
	}
	p.Directory("data-dir", c.DataDir)
	for _, list := range []struct {
		key, value     string
		listen, needed bool
	}{
		{"client-urls", c.ClientURLs, true, true},
		{"advertise-client-urls", orElse(c.AdvertiseClientURLs, c.ClientURLs), false, true},
		{"peer-urls", c.PeerURLs, true, true},
		{"advertise-peer-urls", orElse(c.AdvertisePeerURLs, c.PeerURLs), false, true},
		{"join", c.Join, false, false},
		{"peers", c.Peers, false, false},
	} {
		if list.value == "" && !list.needed {
			continue
		}
		for u := range strings.SplitSeq(list.value, ",") {
			c.checkURL(p, list.key, u, list.listen)
		}
	}
	if c.Join != "" && c.InitialCluster != "" {
		p.Addf("join and initial-cluster are both given; a scheduler either joins a running group or begins one")
	}
	if c.Peers != "" && c.Join+c.InitialCluster != "" {
		p.Addf("peers is given with join or initial-cluster; it replaces both")
	}
	if math.IsNaN(c.Lease) || c.Lease < 0.1 || c.Lease > 60 {
		p.Addf("lease is %v; it must be between 0.1 and 60 seconds", c.Lease)
	}
	if d := c.TSOSaveInterval.Duration; d < 100*time.Millisecond || d > time.Minute {
		p.Addf("tso-save-interval is %v; it must be between 100ms and 1m0s", d)
	}
	if n := c.Replication.MaxReplicas; n < 1 || n > 15 {
		p.Addf("replication.max-replicas is %d; it must be between 1 and 15", n)
	}
	locations := c.Replication.schedule()
	if err := locations.Check(); err != nil {
		p.Addf("replication.%v", err)
	}
	if d := c.GC.LifeTime.Duration; d < time.Minute {
		p.Addf("gc.life-time is %v; it must be at least 1m0s", d)
	}
	if q := c.QuotaBackendBytes; q < minQuota || q > maxQuota {
		p.Addf("quota-backend-bytes is %v; it must be between %v and %v", q, minQuota, maxQuota)
	}
	if n := c.MaxConnections; n != 0 && (n < 64 || n > 1<<20) {
		p.Addf("max-connections is %d; it must be between 64 and %d, or 0 for the default", n, 1<<20)
	}
	if m := c.MemoryUsageLimit; m != 0 && m < config.MinMemory {
		p.Addf("memory-usage-limit is %v; it must be at least %v, or 0 for no limit", m, config.MinMemory)
	}
	p.Add(c.Security.Files().Check("security.cacert-path", "security.cert-path", "security.key-path"))
	p.Add(c.Security.Encryption.Validate(c.DataDir))
	return p.Err()
}

func (c *Config) checkURL(p *config.Problems, key, value string, listen bool) {
	scheme, why := "http", "https:// needs security.cacert-path, security.cert-path and security.key-path"
	if c.Security.Files().Enabled() {
		scheme, why = "https", "security.cert-path is set"
	}
	u, err := url.Parse(value)
	if err != nil || u.Scheme != scheme || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		p.Addf("%s has %q; each must be %s://host:port (%s)", key, value, scheme, why)
		return
	}
	p.Address(key, u.Host, listen)
}

func orElse(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// Server converts the configuration for package server.
func (c *Config) Server() server.Config {
	return server.Config{
		Name: c.Name, DataDir: c.DataDir,
		ClientURLs: split(c.ClientURLs), AdvertiseClientURLs: split(c.AdvertiseClientURLs),
		PeerURLs: split(c.PeerURLs), AdvertisePeerURLs: split(c.AdvertisePeerURLs),
		InitialCluster: c.InitialCluster, Join: c.Join, Peers: split(c.Peers),
		MaxReplicas: c.Replication.MaxReplicas, Schedule: c.Replication.schedule(),
		GitHash: version.Hash(), BuildTime: version.Time(),
		Collecting:      machine.GCConfig{Enable: c.GC.Enable, LifeTime: c.GC.LifeTime.Duration},
		TSOSaveInterval: c.TSOSaveInterval.Duration,
		EnablePprof:     c.EnablePprof,
		Security:        c.Security.Files(),
		Encryption:      c.Security.Encryption,
		LeaderLease:     time.Duration(c.Lease * float64(time.Second)),

		AuditRequired: c.Audit.Required, RedactInfoLog: c.Security.RedactInfoLog,

		QuotaBackendBytes: int64(c.QuotaBackendBytes),
		MaxConnections:    c.MaxConnections, AllowedHosts: c.Security.AllowedHosts,
	}
}

func split(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}
