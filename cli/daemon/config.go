package daemon

import (
	"io"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/kv/config"
)

// neverEmpty are the flags whose absence is unsafe if the administrator meant to give them: the process would
// serve without TLS, store plaintext, ignore its file, or write to other keys.
var neverEmpty = []string{"config", "data-dir", "keyspace", "master-key", "cacert", "cert", "key"}

// Load reads a TOML file over a configuration, and the given flags over the file. The file's name may be
// empty. register defines the flags that set the configuration's fields.
func Load(cfg any, file string, register func(*pflag.FlagSet), given *pflag.FlagSet) error {
	for _, name := range neverEmpty {
		if given.Changed(name) && given.Lookup(name).Value.String() == "" {
			return errors.Errorf("--%s is empty, perhaps from a variable that is not set; give it a value, or leave it out", name)
		}
	}
	if file != "" {
		if err := config.Load(cfg, file); err != nil {
			return err
		}
	}
	over := pflag.NewFlagSet("", pflag.ContinueOnError)
	register(over)
	var problems config.Problems
	over.VisitAll(func(f *pflag.Flag) {
		if !given.Changed(f.Name) {
			return
		}
		value := given.Lookup(f.Name).Value
		if list, ok := value.(pflag.SliceValue); ok { // the text of a list does not read back
			problems.Add(f.Value.(pflag.SliceValue).Replace(list.GetSlice()))
		} else {
			problems.Add(over.Set(f.Name, value.String()))
		}
	})
	return problems.Err()
}

// PrintSample prints a configuration as a file, for --print-sample-config.
func PrintSample(w io.Writer, defaults any) error {
	text, err := config.TOML(defaults)
	if err == nil {
		_, err = io.WriteString(w, text)
	}
	return err
}

// Announce logs the start of a service, with its release and the settings that differ from the defaults.
func Announce(logger *zap.Logger, name string, cfg, defaults any) error {
	settings, err := config.Differences(cfg, defaults)
	if err == nil {
		logger.WithOptions(zap.AddCallerSkip(1)).Info("starting a "+name, zap.String("release", version.Release),
			zap.String("git-hash", version.Hash()), zap.String("settings", settings))
	}
	return err
}

// NewRegistry returns a registry with the metrics of the process, and further ones.
func NewRegistry(further ...prometheus.Collector) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.MustRegister(further...)
	return r
}
