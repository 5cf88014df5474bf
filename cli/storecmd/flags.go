package storecmd

import (
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/config"
)

// register registers a flag for each value that can be given on the command line.
func register(f *pflag.FlagSet, c *config.Config) {
	text := func(field *string, name, short, usage string) { f.StringVarP(field, name, short, *field, usage) }
	text(&c.Server.Addr, "addr", "A", "`host:port` to listen on")
	text(&c.Server.AdvertiseAddr, "advertise-addr", "", "`host:port` at which others reach this store (default: addr)")
	text(&c.Server.StatusAddr, "status-addr", "", "`host:port` of the status server")
	text(&c.Server.AdvertiseStatusAddr, "advertise-status-addr", "", "`host:port` at which others reach the status server (default: status-addr)")
	text(&c.Storage.DataDir, "data-dir", "s", "`directory` of the store's data")
	text(&c.Storage.Engine, "engine", "", "`library` that keeps the data: pebble, badger (can lose acknowledged writes) or mem")
	f.BoolVar(&c.Storage.EnableTxn, "enable-txn", c.Storage.EnableTxn, "let an unused cluster hold transactions, not raw keys")
	text(&c.Log.Level, "log-level", "L", "`level`: debug, info, warn, error or fatal")
	text(&c.Log.File.Filename, "log-file", "f", "`file` to log to (default: standard error)")
	text(&c.Security.CAPath, "cacert", "", "`file` with the certificates of the accepted authorities, for TLS")
	text(&c.Security.CertPath, "cert", "", "`file` with this store's certificate")
	text(&c.Security.KeyPath, "key", "", "`file` with the key of that certificate")
	parse := func(name, usage string, set func(string) error) { f.Var(&parsed{set: set}, name, usage) }
	parse(encryption.Flag, encryption.FlagUsage, func(path string) error {
		c.Security.Encryption.UseKeyFile(path)
		return nil
	})
	parse("capacity", "`size` that the store reports (default: the disk's)",
		func(v string) error { return c.Raftstore.Capacity.UnmarshalText([]byte(v)) })
	setEndpoints := func(v string) error {
		c.PD.Endpoints = strings.Split(v, ",")
		return nil
	}
	parse("pd", "`addresses` of schedulers, separated by commas (default 127.0.0.1:2379)", setEndpoints)
	parse("pd-endpoints", "the same as --pd (`addresses`)", setEndpoints)
	parse("labels", "`key=value,...` that describe where the store is; a key without a value is omitted",
		func(v string) error { return setLabels(c, v) })
}

// parsed is a pflag.Value that keeps its text, so that daemon.Load can apply it to another configuration.
type parsed struct {
	text string
	set  func(string) error
}

func (p *parsed) String() string { return p.text }
func (p *parsed) Type() string   { return "string" }

func (p *parsed) Set(text string) error {
	p.text = text
	return p.set(text)
}

func setLabels(c *config.Config, value string) error {
	labels := map[string]string{}
	for pair := range strings.SplitSeq(value, ",") {
		k, v, ok := strings.Cut(pair, "=")
		if !ok {
			return errors.Errorf("%q is not key=value", pair)
		}
		if v != "" { // a pod's variable is empty if its node has no zone
			labels[k] = v
		}
	}
	c.Server.Labels = labels
	return nil
}
