package storecmd

import (
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/kv/config"
)

// override is a flag that overrides a value of the configuration file.
type override struct {
	name, short string
	usage       string // the word in backquotes names the value in the help
	// field returns the field of a value that is text; set parses all other values.
	field func(c *config.Config) *string
	set   func(c *config.Config, value string) error
}

var overrides = []override{
	{"addr", "A", "`host:port` to listen on", func(c *config.Config) *string { return &c.Server.Addr }, nil},
	{
		"advertise-addr", "", "`host:port` at which others reach this store (default: addr)",
		func(c *config.Config) *string { return &c.Server.AdvertiseAddr }, nil,
	},
	{
		"status-addr", "", "`host:port` of the status server", func(c *config.Config) *string { return &c.Server.StatusAddr },
		nil,
	},
	{
		"advertise-status-addr", "", "`host:port` at which others reach the status server (default: status-addr)",
		func(c *config.Config) *string { return &c.Server.AdvertiseStatusAddr }, nil,
	},
	{
		"data-dir", "s", "`directory` of the store's data", func(c *config.Config) *string { return &c.Storage.DataDir },
		nil,
	},
	{
		"engine", "", "`library` that keeps the data: pebble, badger (can lose acknowledged writes) or mem",
		func(c *config.Config) *string { return &c.Storage.Engine }, nil,
	},
	{
		"log-level", "L", "`level`: debug, info, warn, error or fatal",
		func(c *config.Config) *string { return &c.Log.Level }, nil,
	},
	{
		"log-file", "f", "`file` to log to (default: standard error)",
		func(c *config.Config) *string { return &c.Log.File.Filename }, nil,
	},
	{
		"cacert", "", "`file` with the certificates of the accepted authorities, for TLS",
		func(c *config.Config) *string { return &c.Security.CAPath }, nil,
	},
	{
		"cert", "", "`file` with this store's certificate",
		func(c *config.Config) *string { return &c.Security.CertPath }, nil,
	},
	{
		"key", "", "`file` with the key of that certificate",
		func(c *config.Config) *string { return &c.Security.KeyPath }, nil,
	},
	{encryption.Flag, "", encryption.FlagUsage, nil, func(c *config.Config, path string) error {
		c.Security.Encryption.UseKeyFile(path)
		return nil
	}},
	{"capacity", "", "`size` that the store reports (default: the disk's)", nil, func(c *config.Config, v string) error {
		return c.Raftstore.Capacity.UnmarshalText([]byte(v))
	}},
	{"pd", "", "`addresses` of schedulers, separated by commas (default 127.0.0.1:2379)", nil, setEndpoints},
	{"pd-endpoints", "", "the same as --pd (`addresses`)", nil, setEndpoints},
	{"labels", "", "`key=value,...` that describe where the store is; a key without a value is omitted", nil, setLabels},
}

func setEndpoints(c *config.Config, value string) error {
	c.PD.Endpoints = strings.Split(value, ",")
	return nil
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

// registerOverrides registers the flags. Their help shows the defaults of the configuration.
func registerOverrides(flags *pflag.FlagSet) {
	defaults := config.Default()
	for _, o := range overrides {
		flags.StringP(o.name, o.short, "", o.usage)
		if o.field != nil {
			flags.Lookup(o.name).DefValue = *o.field(defaults)
		}
	}
}

// applyOverrides applies the given flags to c.
func applyOverrides(flags *pflag.FlagSet, c *config.Config) error {
	for _, o := range overrides {
		f := flags.Lookup(o.name)
		switch {
		case !f.Changed:
		case o.field != nil:
			*o.field(c) = f.Value.String()
		default:
			if err := o.set(c, f.Value.String()); err != nil {
				return errors.Annotatef(err, "--%s", o.name)
			}
		}
	}
	return nil
}
