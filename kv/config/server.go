package config

import (
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
)

// Server configures what clients see of the store: addresses, limits of requests, the way it stops.
type Server struct {
	// Addr is the address on which the store listens for clients and other stores (-A).
	Addr string `toml:"addr"`
	// AdvertiseAddr is the address that clients and other stores use. Empty means addr.
	AdvertiseAddr string `toml:"advertise-addr"`
	// StatusAddr is the address of the status server, which speaks HTTP: /status, /config, /metrics,
	// /region/{id}.
	StatusAddr string `toml:"status-addr"`
	// AdvertiseStatusAddr is the address that others use for the status server. Empty means status-addr.
	AdvertiseStatusAddr string `toml:"advertise-status-addr"`
	// EnablePprof opens /debug/pprof/ on the status server.
	EnablePprof bool `toml:"enable-pprof"`
	// Labels describes the location of the store, such as { zone = "z1", host = "h1" } (--labels
	// zone=z1,host=h1). The scheduler spreads replicas over locations.
	Labels map[string]string `toml:"labels"`
	// GracefulShutdownTimeout is the time that a stopping store gives to running requests. Before that, other
	// stores have half of it to take over the leadership of the store's regions.
	GracefulShutdownTimeout Duration `toml:"graceful-shutdown-timeout"`

	// MaxConnections is the maximum number of connections to addr. 0 means half of the limit of open files, but
	// at most 20,000, and fewer with little memory.
	MaxConnections int `toml:"max-connections"`
	// MaxMessageSize is the maximum size of a message that the store receives; a client may put many requests
	// into one. All incomplete messages together may have twice this size. 0 means a share of
	// memory-usage-limit, between 64 MiB and 1 GiB.
	MaxMessageSize Size `toml:"max-message-size"`
	// MaxScanRows is the maximum number of rows that one scan may ask for. 0 means no limit.
	MaxScanRows int `toml:"max-scan-rows"`
	// MaxResponseSize is the maximum amount of data, keys and values, in one answer. A row counts as at least 96
	// bytes. 0 means a share of memory-usage-limit, at most 256 MiB.
	MaxResponseSize Size `toml:"max-response-size"`
	// MaxStreamRequests is the maximum number of running requests of one client's stream to one region. The
	// store refuses further ones, and the client tries again.
	MaxStreamRequests int `toml:"max-stream-requests"`
	// MaxStreamSize is the same limit in bytes. 0 means a share of memory-usage-limit, at most 64 MiB.
	MaxStreamSize Size `toml:"max-stream-size"`
	// ConcurrentSendSnaps is the maximum number of snapshots that are sent at the same time.
	ConcurrentSendSnaps int `toml:"concurrent-send-snap-limit"`
	// SnapIOMaxBytesPerSec is the maximum amount of data of compressed snapshots that is sent in a second, and
	// also the most that is received. A store with a CPU quota below two cores sends proportionally less.
	// 0 means no limit.
	SnapIOMaxBytesPerSec Size `toml:"snap-io-max-bytes-per-sec"`
	// ConcurrentRecvSnaps is the maximum number of snapshots that are received at the same time.
	ConcurrentRecvSnaps int `toml:"concurrent-recv-snap-limit"`
}

func defaultServer() Server {
	return Server{
		Addr:                    "127.0.0.1:20160",
		StatusAddr:              "127.0.0.1:20180",
		Labels:                  map[string]string{},
		GracefulShutdownTimeout: Duration{20 * time.Second},
		MaxStreamRequests:       4096,
		ConcurrentSendSnaps:     4,
		SnapIOMaxBytesPerSec:    100 * MiB,
		ConcurrentRecvSnaps:     8,
	}
}

// complete sets empty advertised addresses to those on which the store listens, if their port is known.
func (s *Server) complete() {
	follow := func(advertised *string, addr string) {
		if _, port, err := net.SplitHostPort(addr); err == nil && port != "0" && *advertised == "" {
			*advertised = addr
		}
	}
	follow(&s.AdvertiseAddr, s.Addr)
	follow(&s.AdvertiseStatusAddr, s.StatusAddr)
}

func (s *Server) validate(p *Problems) {
	p.Address("server.addr", s.Addr, true)
	if s.AdvertiseAddr != "" {
		p.Address("server.advertise-addr", s.AdvertiseAddr, false)
	}
	p.Address("server.status-addr", s.StatusAddr, true)
	if s.AdvertiseStatusAddr != "" {
		p.Address("server.advertise-status-addr", s.AdvertiseStatusAddr, false)
	}
	if s.StatusAddr == s.Addr && !strings.HasSuffix(s.Addr, ":0") {
		p.Addf("server.status-addr is %q, which server.addr is too; they need a port each", s.StatusAddr)
	}
	for _, key := range s.LabelKeys() {
		value := s.Labels[key]
		if !labelKey(key) || !labelKey(value) {
			p.Addf("server.labels has %s=%q; both must be letters, digits, '-', '_', '.' or '/', at most %d", key, value,
				maxLabel)
		}
	}
	durationBetween(p, "server.graceful-shutdown-timeout", s.GracefulShutdownTimeout, Duration{}, Duration{time.Hour})
	if s.MaxConnections != 0 {
		between(p, "server.max-connections", s.MaxConnections, 64, 1<<20)
	}
	shareOrBetween(p, "server.max-message-size", s.MaxMessageSize, rpc.MaxMessage, 2047*MiB)
	between(p, "server.max-scan-rows", s.MaxScanRows, 0, 1<<20)
	shareOrBetween(p, "server.max-response-size", s.MaxResponseSize, MiB, GiB)
	between(p, "server.max-stream-requests", s.MaxStreamRequests, 1, 1<<20)
	shareOrBetween(p, "server.max-stream-size", s.MaxStreamSize, MiB, 16*GiB)
	between(p, "server.concurrent-send-snap-limit", s.ConcurrentSendSnaps, 1, 1024)
	if s.SnapIOMaxBytesPerSec != 0 {
		between(p, "server.snap-io-max-bytes-per-sec", s.SnapIOMaxBytesPerSec, MiB, 1024*GiB)
	}
	between(p, "server.concurrent-recv-snap-limit", s.ConcurrentRecvSnaps, 1, 1024)
}

// LabelKeys returns the sorted keys of Labels.
func (s *Server) LabelKeys() []string { return slices.Sorted(maps.Keys(s.Labels)) }

const maxLabel = 128

func labelKey(s string) bool {
	if s == "" || len(s) > maxLabel {
		return false
	}
	return strings.IndexFunc(s, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("-_./", r)
	}) < 0
}

// PD configures the addresses of the schedulers.
type PD struct {
	// Endpoints are the addresses of schedulers, with or without http:// or https:// (--pd a:2379,b:2379). One
	// of them is enough to find the leader.
	Endpoints []string `toml:"endpoints"`
}

func (d *PD) validate(p *Problems, secure bool) {
	if len(d.Endpoints) == 0 {
		p.Addf("pd.endpoints is empty; it must name at least one scheduler")
	}
	for _, e := range d.Endpoints {
		scheme, addr, found := strings.Cut(e, "://")
		if found && secure && scheme != "https" {
			p.Addf("pd.endpoints has %q, and security.cert-path is set: it must begin with https://, or have no scheme", e)
		}
		if !found {
			addr = e
		}
		p.Address("pd.endpoints", strings.TrimSuffix(addr, "/"), false)
	}
}

// Security configures TLS and what the log shows. The PEM files for TLS are all three set, or none for plain
// text; they may be replaced while the store runs.
type Security struct {
	// CAPath is the file with the certificates of the authorities that sign the certificates of clients, stores
	// and schedulers (--cacert).
	CAPath string `toml:"ca-path"`
	// CertPath is the file with the store's own certificate, for which it is a server and a client (--cert).
	CertPath string `toml:"cert-path"`
	// KeyPath is the file with the key of that certificate (--key).
	KeyPath string `toml:"key-path"`
	// CertName lists where the name of a certificate is looked for, in order: uri-san, dns-san, cn. The first
	// two give names such as uri:spiffe://example.org/shop and dns:shop.example.org. It must be the same for
	// all stores and schedulers.
	CertName []string `toml:"cert-name"`
	// CertAllowedCN are the names that the certificates of clients, schedulers and other stores may have.
	// Empty means any name.
	CertAllowedCN []string `toml:"cert-allowed-cn"`
	// MemberNames are the names of the certificates of stores and schedulers; the store's own name always
	// counts. If it is not empty, the store accepts what only stores and schedulers send, such as the messages
	// of raft, from no other name.
	MemberNames []string `toml:"member-names"`
	// AllowedHosts are further names by which web browsers may reach the status server without TLS. IP
	// addresses, localhost, the machine's name and the names in its own addresses always work. Programs may use
	// any name.
	AllowedHosts []string `toml:"allowed-hosts"`
	// RedactInfoLog hides users' keys and values in the log: off shows them, on writes ? instead, marker puts
	// them between ‹ and ›. With on, the store also reports no contended keys, but only their regions.
	RedactInfoLog log.Redaction     `toml:"redact-info-log"`
	Encryption    encryption.Config `toml:"encryption"`
}

// Files returns the names for package rpc.
func (s *Security) Files() rpc.Files {
	return rpc.Files{
		CA: s.CAPath, Cert: s.CertPath, Key: s.KeyPath, AllowedNames: s.CertAllowedCN, MemberNames: s.MemberNames,
		NameKinds: s.CertName,
	}
}

func (s *Security) validate(p *Problems) {
	p.Add(s.Files().Check("security.ca-path", "security.cert-path", "security.key-path"))
}
