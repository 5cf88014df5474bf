package spoolcmd

import (
	"os"
	"time"

	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/spool"
)

// Config is the whole configuration of a spool, in TOML.
type Config struct {
	// Addr is the address on which the spool takes rows. Every client that reaches it can write, unless
	// security.client-names is set.
	Addr string `toml:"addr"`
	// PD are the addresses of the schedulers, separated by commas.
	PD string `toml:"pd"`
	// Keyspace is the keyspace into which the spool writes. Empty means the keys that belong to none. It can
	// change only while no row waits.
	Keyspace string `toml:"keyspace"`
	// DataDir is the directory of the queue and of the file of losers.
	DataDir string `toml:"data-dir"`
	// WriteTimeout is how long a write waits for its commit.
	WriteTimeout  config.Duration `toml:"write-timeout"`
	HintedHandoff HintedHandoff   `toml:"hinted-handoff"`
	Log           log.Config      `toml:"log"`
	Security      Security        `toml:"security"`
}

// HintedHandoff configures the rows that wait on the disk. The names are InfluxDB's.
type HintedHandoff struct {
	// MaxSize is the size of the queue on the disk. A full queue refuses rows.
	MaxSize config.Size `toml:"max-size"`
	// MaxAge is how long a row waits. An older one goes to the file of losers.
	MaxAge config.Duration `toml:"max-age"`
	// RetryInterval is the pause after the first failure of a region. It doubles with each further failure.
	RetryInterval config.Duration `toml:"retry-interval"`
	// RetryMaxInterval is the longest pause.
	RetryMaxInterval config.Duration `toml:"retry-max-interval"`
	// RetryRateLimit is the number of bytes that are handed over per second. 0 means no limit.
	RetryRateLimit config.Size `toml:"retry-rate-limit"`
	// BatchSize is the number of bytes of one transaction that hands over rows.
	BatchSize config.Size `toml:"batch-size"`
	// RetryConcurrency is the number of such transactions at the same time.
	RetryConcurrency int `toml:"retry-concurrency"`
	// Older is what happens to a row that has waited for longer than gc.life-time: write writes it unless gc may
	// have removed a later deletion of its key, and lose always puts it into the file of losers.
	Older string `toml:"older"`
}

// Security names the PEM files with which the spool connects to a cluster with TLS.
type Security struct {
	daemon.Security
	// ClientNames are the names of the certificates that may use the spool. If there are any, its address speaks
	// TLS with the files above, and refuses the cluster's revoked keys. Empty means plain text for everybody.
	ClientNames []string `toml:"client-names"`
	// CertName lists where the name of a certificate is looked for, in order: uri-san, dns-san, cn.
	CertName   []string          `toml:"cert-name"`
	Encryption encryption.Config `toml:"encryption"`
}

// portFiles returns the files for the spool's own port.
func (s *Security) portFiles() rpc.Files {
	if len(s.ClientNames) == 0 {
		return rpc.Files{}
	}
	files := s.Files()
	files.AllowedNames, files.NameKinds = s.ClientNames, s.CertName
	return files
}

// defaultAddr is where a spool listens, and where its commands find it.
const defaultAddr = "127.0.0.1:8186"

// The values of Config.HintedHandoff.Older.
const (
	loseOlder  = "lose"
	writeOlder = "write"
)

// DefaultConfig is the configuration of a spool beside a cluster on this machine. As for `shoal ctl`,
// SHOAL_PD and the other variables replace the cluster's address and the certificates.
func DefaultConfig() *Config {
	d, secure := spool.Defaults(), pdapi.SecurityFromEnvironment()
	pd := os.Getenv("SHOAL_PD")
	if pd == "" {
		pd = "127.0.0.1:2379"
	}
	return &Config{
		Addr: defaultAddr, PD: pd, DataDir: "data/spool", WriteTimeout: config.Duration{Duration: d.WriteTimeout},
		HintedHandoff: HintedHandoff{
			MaxSize: config.Size(d.MaxSize), MaxAge: config.Duration{Duration: d.MaxAge},
			RetryInterval:    config.Duration{Duration: d.RetryInterval},
			RetryMaxInterval: config.Duration{Duration: d.RetryMaxInterval},
			BatchSize:        config.Size(d.BatchSize), RetryConcurrency: d.RetryConcurrency, Older: writeOlder,
		},
		Log: log.Default(),
		Security: Security{
			Security:    daemon.NewSecurity(secure),
			ClientNames: []string{}, CertName: []string{"cn"},
			Encryption: encryption.Default(),
		},
	}
}

// flags registers a flag for each value that can be given on the command line.
func (c *Config) flags(f *pflag.FlagSet) {
	h := &c.HintedHandoff
	f.StringVar(&c.Addr, "addr", c.Addr, "`host:port` to listen on; it has no passwords")
	f.StringVar(&c.PD, "pd", c.PD, "`host:port` of the scheduler; several separated by commas; also by SHOAL_PD")
	f.StringVar(&c.Keyspace, "keyspace", c.Keyspace, "`name` of the keyspace to write into")
	f.StringVarP(&c.DataDir, "data-dir", "s", c.DataDir, "`directory` of the queue and of the file of losers")
	f.DurationVar(&c.WriteTimeout.Duration, "write-timeout", c.WriteTimeout.Duration, "how long a write waits for its commit")
	f.TextVar(&h.MaxSize, "max-size", h.MaxSize, "`size` of the queue on the disk; a full queue refuses rows")
	f.DurationVar(&h.MaxAge.Duration, "max-age", h.MaxAge.Duration, "how long a row waits before it is a loser")
	f.DurationVar(&h.RetryInterval.Duration, "retry-interval", h.RetryInterval.Duration,
		"pause after a region's first failure; it doubles with each further one")
	f.DurationVar(&h.RetryMaxInterval.Duration, "retry-max-interval", h.RetryMaxInterval.Duration, "longest pause")
	f.TextVar(&h.RetryRateLimit, "retry-rate-limit", h.RetryRateLimit, "`size` that is handed over per second; 0 means no limit")
	f.TextVar(&h.BatchSize, "batch-size", h.BatchSize, "`size` of a transaction that hands over rows")
	f.IntVar(&h.RetryConcurrency, "retry-concurrency", h.RetryConcurrency, "`number` of such transactions at the same time")
	f.StringVar(&h.Older, "older", h.Older,
		"what to `do` with a row that waited for longer than gc keeps deletions: write or lose")
	c.Security.Flags(f, "spool")
	master := &c.Security.Encryption.MasterKey.Path
	f.StringVar(master, encryption.Flag, *master, encryption.FlagUsage)
	f.StringVarP(&c.Log.Level, "log-level", "L", c.Log.Level, "`level`: debug, info, warn, error or fatal")
	f.StringVarP(&c.Log.File.Filename, "log-file", "f", c.Log.File.Filename, "`file` to log to (default: standard error)")
}

// load reads a file over the defaults, and the given flags over the file.
func load(file string, given *pflag.FlagSet) (*Config, error) {
	c := DefaultConfig()
	if err := daemon.Load(c, file, c.flags, given); err != nil {
		return nil, err
	}
	if given.Changed(encryption.Flag) {
		c.Security.Encryption.UseKeyFile(c.Security.Encryption.MasterKey.Path)
	}
	return c, c.Validate()
}

// Validate describes what is wrong, with key, value and limit.
func (c *Config) Validate() error {
	p, h := &config.Problems{}, &c.HintedHandoff
	p.Add(c.Log.Validate())
	p.Address("addr", c.Addr, true)
	p.Directory("data-dir", c.DataDir)
	if h.MaxSize < config.MiB {
		p.Addf("hinted-handoff.max-size is %v; it must be at least 1MiB", h.MaxSize)
	}
	if h.BatchSize < config.KiB || h.BatchSize > 64*config.MiB {
		p.Addf("hinted-handoff.batch-size is %v; it must be between 1KiB and 64MiB", h.BatchSize)
	}
	if h.RetryConcurrency < 1 || h.RetryConcurrency > 1000 {
		p.Addf("hinted-handoff.retry-concurrency is %d; it must be between 1 and 1000", h.RetryConcurrency)
	}
	if h.Older != loseOlder && h.Older != writeOlder {
		p.Addf("hinted-handoff.older is %q; it must be lose or write", h.Older)
	}
	for _, d := range []struct {
		key   string
		value time.Duration
	}{
		{"write-timeout", c.WriteTimeout.Duration},
		{"hinted-handoff.max-age", h.MaxAge.Duration},
		{"hinted-handoff.retry-interval", h.RetryInterval.Duration},
		{"hinted-handoff.retry-max-interval", h.RetryMaxInterval.Duration},
	} {
		if d.value < time.Millisecond {
			p.Addf("%s is %v; it must be at least 1ms", d.key, d.value)
		}
	}
	files := c.Security.Files()
	if len(c.Security.ClientNames) > 0 {
		if files = c.Security.portFiles(); !files.Enabled() {
			p.Addf("security.client-names is set, and security.cert-path is empty: clients are known by their certificates")
		}
	}
	if err := files.Check("security.cacert-path", "security.cert-path", "security.key-path"); err != nil {
		p.Add(err)
	} else if _, err := pdapi.NewSecure(c.PD, c.Security.Files()); err != nil {
		p.Addf("pd: %v", err) // the spool would take that for an outage, and keep all rows until they expire
	}
	p.Add(c.Security.Encryption.Validate(c.DataDir))
	return p.Err()
}

// options converts the configuration for package spool.
func (c *Config) options() spool.Options {
	h := &c.HintedHandoff
	return spool.Options{
		Dir: c.DataDir, Keyspace: c.Keyspace, WriteTimeout: c.WriteTimeout.Duration,
		MaxSize: int64(h.MaxSize), MaxAge: h.MaxAge.Duration,
		RetryInterval: h.RetryInterval.Duration, RetryMaxInterval: h.RetryMaxInterval.Duration,
		RetryRateLimit: int64(h.RetryRateLimit), BatchSize: int64(h.BatchSize), RetryConcurrency: h.RetryConcurrency,
		LoseOlder: h.Older == loseOlder, Encryption: c.Security.Encryption,
	}
}
