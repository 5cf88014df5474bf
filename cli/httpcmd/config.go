package httpcmd

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/services/gateway"
)

// Config is the whole configuration of a gateway, in TOML.
type Config struct {
	// Addr is the address on which the gateway serves. In a cluster without TLS, every client that reaches it
	// can read and change all keys.
	Addr string `toml:"addr"`
	// PD are the addresses of the schedulers, separated by commas.
	PD string `toml:"pd"`
	// RateLimit is the number of requests a second for each name, or without TLS for each address. 0 means no
	// limit.
	RateLimit int `toml:"rate-limit"`
	// Drain is how long the gateway continues to serve after SIGTERM while /health fails, so that a load
	// balancer can send new requests elsewhere.
	Drain config.Duration `toml:"drain"`
	// OTLPEndpoint is the URL of an OpenTelemetry collector's port for gRPC, such as http://127.0.0.1:4317. The
	// gateway sends it a span for each request with a sampled traceparent. Empty means no spans.
	OTLPEndpoint string     `toml:"otlp-endpoint"`
	Log          log.Config `toml:"log"`
	Security     Security   `toml:"security"`
}

// Security names the PEM files for a cluster with TLS, and the web pages that may use the gateway. The
// gateway's certificate needs the right admin.
type Security struct {
	daemon.Security
	// HTTPCertPath is the file with another certificate that the gateway shows to its clients (--http-cert),
	// such as one of a public authority.
	HTTPCertPath string `toml:"http-cert-path"`
	// HTTPKeyPath is the file with the key of that certificate (--http-key).
	HTTPKeyPath string `toml:"http-key-path"`
	// CORSOrigins are the sites whose pages may send requests, such as https://shop.example.
	CORSOrigins []string `toml:"cors-origins"`
}

// DefaultConfig is the configuration of a gateway beside a cluster on this machine. As for `shoal ctl`,
// SHOAL_PD and the other variables replace the cluster's address and the certificates.
func DefaultConfig() *Config {
	secure := pdapi.SecurityFromEnvironment()
	return &Config{
		Addr: fmt.Sprintf("127.0.0.1:%d", gateway.Port), PD: cmp.Or(os.Getenv("SHOAL_PD"), "127.0.0.1:2379"),
		Drain: config.Duration{Duration: 5 * time.Second}, Log: log.Default(),
		Security: Security{
			Security: daemon.NewSecurity(secure), CORSOrigins: []string{},
		},
	}
}

// flags registers a flag for each value that can be given on the command line.
func (c *Config) flags(f *pflag.FlagSet) {
	s := &c.Security
	f.StringVar(&c.Addr, "addr", c.Addr, "`host:port` to listen on")
	f.StringVar(&c.PD, "pd", c.PD, "`host:port` of the scheduler; several separated by commas; also by SHOAL_PD")
	f.IntVar(&c.RateLimit, "rate-limit", c.RateLimit, "`number` of requests a second for each caller; 0 means no limit")
	f.DurationVar(&c.Drain.Duration, "drain", c.Drain.Duration, "how long to serve after SIGTERM, while /health fails")
	f.StringVar(&c.OTLPEndpoint, "otlp-endpoint", c.OTLPEndpoint, "`URL` of an OpenTelemetry collector for spans, over gRPC")
	c.Security.Flags(f, "gateway")
	f.StringVar(&s.HTTPCertPath, "http-cert", s.HTTPCertPath, "`file` with another certificate to show to clients")
	f.StringVar(&s.HTTPKeyPath, "http-key", s.HTTPKeyPath, "`file` with the key of --http-cert")
	f.StringSliceVar(&s.AllowedHosts, "allowed-hosts", s.AllowedHosts, "further `names` by which browsers may reach the gateway")
	f.StringSliceVar(&s.CORSOrigins, "cors-origins", s.CORSOrigins, "`sites` whose pages may send requests: https://shop.example")
	f.StringVarP(&c.Log.Level, "log-level", "L", c.Log.Level, "`level`: debug, info, warn, error or fatal")
	f.StringVarP(&c.Log.File.Filename, "log-file", "f", c.Log.File.Filename, "`file` to log to (default: standard error)")
}

// load reads a file over the defaults, and the given flags over the file.
func load(file string, given *pflag.FlagSet) (*Config, error) {
	c := DefaultConfig()
	if err := daemon.Load(c, file, c.flags, given); err != nil {
		return nil, err
	}
	p := &config.Problems{}
	c.validate(p)
	return c, p.Err()
}

// validate describes what is wrong, with key, value and limit.
func (c *Config) validate(p *config.Problems) {
	s := &c.Security
	p.Add(c.Log.Validate())
	p.Address("addr", c.Addr, true)
	if _, err := pdapi.New(c.PD); err != nil {
		p.Addf("pd: %v", err)
	}
	if c.RateLimit < 0 {
		p.Addf("rate-limit is %d; it must be at least 0", c.RateLimit)
	}
	if c.Drain.Duration < 0 || c.Drain.Duration > time.Hour {
		p.Addf("drain is %v; it must be between 0s and 1h0m0s", c.Drain.Duration)
	}
	if c.OTLPEndpoint != "" {
		u, err := url.Parse(c.OTLPEndpoint)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Port() == "" || u.User != nil {
			p.Addf("otlp-endpoint must be http://HOST:PORT or https://HOST:PORT, with a collector's port for gRPC")
		}
	}
	p.Add(s.Files().Check("security.cacert-path", "security.cert-path", "security.key-path"))
	if s.HTTPCertPath != "" || s.HTTPKeyPath != "" {
		if _, err := rpc.LoadKeyPair(s.HTTPCertPath, s.HTTPKeyPath); err != nil {
			p.Addf("security.http-cert-path and security.http-key-path must name a certificate and its key: %v", err)
		} else if !s.Files().Enabled() {
			p.Addf("security.http-cert-path is set, and security.cert-path is not: the port has TLS only if the cluster has")
		}
	}
	for _, origin := range s.CORSOrigins {
		u, err := url.Parse(origin)
		if err != nil || u.Host == "" || origin != strings.ToLower(u.Scheme+"://"+u.Host) || strings.Contains(origin, "*") {
			p.Addf("security.cors-origins has %q; each must be one site without a path, such as https://shop.example", origin)
		}
	}
}

func (c *Config) options() gateway.Options {
	s := &c.Security
	return gateway.Options{
		Addr: c.Addr, PD: c.PD, Files: s.Files(), HTTPCert: s.HTTPCertPath, HTTPKey: s.HTTPKeyPath,
		AllowedHosts: s.AllowedHosts, CORSOrigins: s.CORSOrigins, RateLimit: c.RateLimit, Drain: c.Drain.Duration,
	}
}
