// Package storecmd (internal) implements `shoal store`: it reads the configuration, creates the logger, and
// runs a store until it receives a stop signal.
//
// The file overrides the defaults, and the flags override the file; the result is validated once. The
// function that starts a store comes from main.
package storecmd

import (
	"context"
	"encoding/json"
	"io"
	"math"
	"runtime/debug"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/log"
)

// Start creates and starts a store.
type Start func(ctx context.Context, cfg *config.Config, logger *log.Logger,
	registry *prometheus.Registry) (daemon.Service, error)

// Check returns the error with which a store of this configuration would refuse to start because of its data.
type Check func(cfg *config.Config) error

// beyondGrace is the time that a store has to close its disks after its own graceful timeout.
const beyondGrace = 10 * time.Second

type options struct {
	configFile  string
	configCheck bool
	configInfo  string
	printSample bool
	version     bool
}

// Command returns `shoal store`.
func Command(start Start, check Check) *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Run a store",
		Long: `Run one store of a cluster. It registers with the scheduler and keeps replicas of regions in its data directory.

Flags override the configuration file, which overrides the defaults; see --print-sample-config for all keys.`,
		Example: `  shoal store --pd 127.0.0.1:2379 --addr 127.0.0.1:20160 --status-addr 127.0.0.1:20180 --data-dir data/store-1
  shoal store --config store.toml --config-check`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return opts.run(cmd, start, check) },
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	register(flags, config.Default())
	flags.StringVarP(&opts.configFile, "config", "C", "", "configuration `file` in TOML")
	flags.BoolVar(&opts.configCheck, "config-check", false, "check the configuration and exit")
	flags.StringVar(&opts.configInfo, "config-info", "",
		"print every key with its default and its value; the `format` is json")
	flags.BoolVar(&opts.printSample, "print-sample-config", false, "print a configuration file with all defaults and exit")
	flags.BoolVarP(&opts.version, "version", "V", false, "print the version and exit")
	return cmd
}

func (o *options) run(cmd *cobra.Command, start Start, check Check) error {
	out := cmd.OutOrStdout()
	switch {
	case o.version:
		version.Print(out)
		return nil
	case o.printSample:
		return daemon.PrintSample(out, config.Default())
	}
	cfg, err := o.load(cmd)
	if err != nil {
		return err
	}
	switch {
	case o.configInfo != "":
		return printInfo(out, o.configInfo, cfg)
	case o.configCheck:
		if warning := cfg.WithoutEffect(); warning != "" {
			cmd.PrintErrln(warning)
		}
		if err := daemon.CheckLog(cmd.ErrOrStderr(), cfg.Log); err != nil {
			return err
		}
		cfg.LimitMemory(1)
		return daemon.ReportCheck(cmd.OutOrStdout(), cmd.ErrOrStderr(), check(cfg))
	}
	return o.serve(cmd, cfg, start)
}

// load reads the configuration from defaults, file and flags.
func (o *options) load(cmd *cobra.Command) (*config.Config, error) {
	cfg := config.Default()
	if err := daemon.Load(cfg, o.configFile, func(f *pflag.FlagSet) { register(f, cfg) }, cmd.Flags()); err != nil {
		return nil, err
	}
	return cfg, cfg.Validate()
}

// reloadable is a store that applies a changed configuration while it runs.
type reloadable interface {
	Reload(cfg *config.Config) error
}

// checkable is a running store that checks whether it could start with a configuration.
type checkable interface {
	CheckNextStart(ctx context.Context, cfg *config.Config) error
}

func (o *options) nextStart(cmd *cobra.Command, dataDir string) *daemon.NextStart {
	return daemon.NewNextStart(o.configFile, func(ctx context.Context, service daemon.Service) error {
		next, err := o.load(cmd)
		if err == nil {
			err = daemon.CheckDataDir(dataDir, next.Storage.DataDir)
		}
		if running, ok := service.(checkable); ok && err == nil {
			next.LimitMemory(1)
			return running.CheckNextStart(ctx, next)
		}
		return err
	})
}

func (o *options) serve(cmd *cobra.Command, cfg *config.Config, start Start) error {
	logger, err := log.NewRedacted(cfg.Log, cfg.Security.RedactInfoLog)
	if err != nil {
		return err
	}
	defer func() { _ = logger.Close() }() // nothing more will be logged
	settings, err := config.Differences(cfg, config.Default())
	if err != nil {
		return err
	}
	registry := daemon.NewRegistry(logger.Metric())
	d := &daemon.Daemon{Name: "store", Logger: logger.Logger, CloseLimit: cfg.Server.GracefulShutdownTimeout.Duration*3/2 +
		beyondGrace}
	if logger.HasFile() {
		d.Reopen = logger.Reopen
	}
	d.NextStart = o.nextStart(cmd, cfg.Storage.DataDir)
	registry.MustRegister(d.NextStart.Metric())
	limit := cfg.MemoryUsageLimit
	d.Reload = func(service daemon.Service) error {
		running, up := service.(reloadable)
		if !up {
			return errors.New("the store is starting")
		}
		read, err := o.load(cmd)
		if err != nil {
			return err
		}
		if read.MemoryUsageLimit == limit {
			read.MemoryUsageLimit = 0 // the store keeps its limit, which it may have computed from the machine's memory
		}
		return running.Reload(read)
	}
	var store resizable
	if share := config.MachineShare(); limit == 0 && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		d.Watch = func(ctx context.Context) error {
			followMemory(ctx, store, share, config.MachineShare, logger.Logger)
			return nil
		}
	}
	return d.Run(func(ctx context.Context) (daemon.Service, error) {
		logger.Info("starting a store", zap.String("release", version.Release), zap.String("git-hash", version.Hash()),
			zap.String("settings", settings))
		if warning := cfg.WithoutEffect(); warning != "" {
			logger.Warn(warning)
		}
		cfg.LimitMemory(1)
		daemon.LimitMemory(uint64(cfg.MemoryUsageLimit), logger.Logger)
		service, err := start(ctx, cfg, logger, registry)
		store, _ = service.(resizable)
		return service, err
	})
}

// info is the format in which TiKV's tools print a configuration.
type info struct {
	Component  string
	Version    string
	Parameters []parameter
}

type parameter struct {
	Name         string
	DefaultValue any
	ValueInFile  any `json:",omitempty"`
}

func printInfo(out io.Writer, format string, cfg *config.Config) error {
	if format != "json" {
		return errors.Errorf("--config-info is %q; it must be json", format)
	}
	defaults, err := config.Items(config.Default())
	if err != nil {
		return err
	}
	values, err := config.Items(cfg)
	if err != nil {
		return err
	}
	byKey := map[string]any{}
	for _, d := range defaults {
		byKey[d.Key] = d.Value
	}
	in := info{Component: "Shoal Store", Version: version.Release}
	for _, v := range values {
		p := parameter{Name: v.Key, DefaultValue: byKey[v.Key]}
		if !equal(v.Value, p.DefaultValue) {
			p.ValueInFile = v.Value
		}
		in.Parameters = append(in.Parameters, p)
	}
	enc := json.NewEncoder(out)
	enc.SetIndent("", "  ")
	return enc.Encode(in)
}

// equal compares printed values, because values may be lists.
func equal(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}
