package daemon

import (
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
)

// Security has the keys of [security] that schedulers, gateways and spools share. Each embeds it beside its
// own keys. A store cannot: TiKV's name for the first key is ca-path, and config.Security is promised.
type Security struct {
	// CACertPath is the file with the certificates of the authorities that sign the certificates of clients,
	// stores and schedulers (--cacert).
	CACertPath string `toml:"cacert-path"`
	// CertPath is the file with the certificate of this process (--cert).
	CertPath string `toml:"cert-path"`
	// KeyPath is the file with the key of that certificate (--key).
	KeyPath string `toml:"key-path"`
	// AllowedHosts are further names by which web browsers may reach this process without TLS. IP addresses,
	// localhost, the machine's name and the names in its own addresses always work. Programs may use any name.
	AllowedHosts []string `toml:"allowed-hosts"`
	// RedactInfoLog hides users' keys in the log: off shows them, on writes ? instead, marker puts them between
	// ‹ and ›.
	RedactInfoLog log.Redaction `toml:"redact-info-log"`
}

// NewSecurity returns the default keys, with these files.
func NewSecurity(f rpc.Files) Security {
	return Security{
		CACertPath: f.CA, CertPath: f.Cert, KeyPath: f.Key, AllowedHosts: []string{}, RedactInfoLog: log.HideData,
	}
}

// Files returns the names for package rpc.
func (s *Security) Files() rpc.Files {
	return rpc.Files{CA: s.CACertPath, Cert: s.CertPath, Key: s.KeyPath}
}

// Flags registers the flags for the files. process is the kind of process, for the help.
func (s *Security) Flags(f *pflag.FlagSet, process string) {
	f.StringVar(&s.CACertPath, "cacert", s.CACertPath, "`file` with the cluster's authority, for a cluster with TLS")
	f.StringVar(&s.CertPath, "cert", s.CertPath, "`file` with the "+process+"'s certificate")
	f.StringVar(&s.KeyPath, "key", s.KeyPath, "`file` with the key of that certificate")
}
