// Package schedulercmd (internal) implements `shoal scheduler`: it reads the configuration, creates the
// logger, and runs a scheduler until it receives a stop signal.
package schedulercmd

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/services/sweeper"
)

// closeLimit is the time that etcd gets to stop.
const closeLimit = 20 * time.Second

type options struct {
	configFile  string
	configCheck bool
	printSample bool
	// force is only a flag and not a configuration key, because it applies to one start.
	force   bool
	version bool
	// records are the stores' records from which a lost group is recovered.
	records []registration.Record
}

// Command returns `shoal scheduler`.
func Command() *cobra.Command {
	var opts options
	cmd := &cobra.Command{
		Use:   "scheduler",
		Short: "Run a scheduler",
		Long: `Run the scheduler of a cluster: it hands out timestamps and ids, knows which store has which region, and sees to it that
each region has its replicas.

Flags override the configuration file, which overrides the defaults.`,
		Example: `  shoal scheduler --data-dir data/scheduler --client-urls http://0.0.0.0:2379 --advertise-client-urls http://10.0.0.1:2379
  shoal scheduler --name s1 --peer-urls http://10.0.0.1:2380 --initial-cluster s1=http://10.0.0.1:2380,s2=http://10.0.0.2:2380,s3=http://10.0.0.3:2380
  shoal scheduler --name s4 --peer-urls http://10.0.0.4:2380 --join http://10.0.0.1:2379
  shoal scheduler --config scheduler.toml --config-check`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return opts.run(cmd) },
	}
	flags := cmd.Flags()
	opts.configuration(flags)
	flags.BoolVar(&opts.force, "force-new-cluster", false,
		"go on alone with the data of this scheduler, when more than half of its group is lost for good; "+
			"does so once, however often it is given")
	flags.BoolVar(&opts.configCheck, "config-check", false, "check the configuration and exit")
	flags.BoolVar(&opts.printSample, "print-sample-config", false, "print a configuration file with all defaults and exit")
	flags.BoolVarP(&opts.version, "version", "V", false, "print the version and exit")
	cmd.AddCommand(recoverCommand())
	return cmd
}

// configuration registers the flags that make the configuration.
func (o *options) configuration(flags *pflag.FlagSet) {
	flags.SortFlags = false
	DefaultConfig().flags(flags)
	flags.StringVarP(&o.configFile, "config", "C", "", "configuration `file` in TOML")
}

// flags registers a flag for each value that can be given on the command line.
func (c *Config) flags(f *pflag.FlagSet) {
	text := func(field *string, name, short, usage string) { f.StringVarP(field, name, short, *field, usage) }
	text(&c.Name, "name", "", "`name` within the scheduler group")
	text(&c.DataDir, "data-dir", "", "`directory` of the scheduler's data")
	text(&c.ClientURLs, "client-urls", "", "`urls` to listen on for clients and stores, separated by commas")
	text(&c.AdvertiseClientURLs, "advertise-client-urls", "", "`urls` at which clients reach this scheduler (default: client-urls)")
	text(&c.PeerURLs, "peer-urls", "", "`urls` to listen on for other schedulers")
	text(&c.AdvertisePeerURLs, "advertise-peer-urls", "", "`urls` at which other schedulers reach this one (default: peer-urls)")
	text(&c.InitialCluster, "initial-cluster", "", "members of a new group: `name=peer-url,...`")
	text(&c.Join, "join", "", "client `urls` of a running group to join; of no matter once joined")
	text(&c.Peers, "peers", "", "peer `urls` of all schedulers, which decide among themselves who founds the group and who joins")
	c.Security.Flags(f, "scheduler")
	text(&c.Security.Encryption.MasterKey.Path, encryption.Flag, "", encryption.FlagUsage)
	text(&c.Log.Level, "log-level", "L", "`level`: debug, info, warn, error or fatal")
	text(&c.Log.File.Filename, "log-file", "", "`file` to log to (default: standard error)")
}

// load applies the file over the defaults, and the given flags over the file.
func (o *options) load(flags *pflag.FlagSet) (*Config, error) {
	cfg := DefaultConfig()
	if err := daemon.Load(cfg, o.configFile, cfg.flags, flags); err != nil {
		return nil, err
	}
	cfg.Security.Encryption.UseKeyFile(flags.Lookup(encryption.Flag).Value.String())
	return cfg, cfg.Validate()
}

func (o *options) run(cmd *cobra.Command) error {
	if o.version {
		version.Print(cmd.OutOrStdout())
		return nil
	}
	if o.printSample {
		return daemon.PrintSample(cmd.OutOrStdout(), DefaultConfig())
	}
	cfg, err := o.load(cmd.Flags())
	if err != nil {
		return err
	}
	if o.configCheck {
		if warning := cfg.WithoutEffect(); warning != "" {
			cmd.PrintErrln(warning)
		}
		if err := daemon.CheckLog(cmd.ErrOrStderr(), cfg.Log); err != nil {
			return err
		}
		sc := cfg.Server()
		sc.ForceNewCluster = o.force
		return daemon.ReportCheck(cmd.OutOrStdout(), cmd.ErrOrStderr(), server.Check(sc))
	}
	return o.serve(cmd, cfg)
}

// serve runs the scheduler until it receives a stop signal.
func (o *options) serve(cmd *cobra.Command, cfg *Config) error {
	logger, err := log.NewRedacted(cfg.Log, cfg.Security.RedactInfoLog)
	if err != nil {
		return err
	}
	defer func() { _ = logger.Close() }() // nothing more will be logged
	settings, err := config.Differences(cfg, DefaultConfig())
	if err != nil {
		return err
	}
	held, err := daemon.Hold(cfg.DataDir, "scheduler")
	if err != nil {
		return err
	}
	defer func() { _ = held.Close() }() // the process ends
	pins, err := files.Pin(cfg.DataDir)
	if err != nil {
		return err
	}
	defer pins.Close()
	d := &daemon.Daemon{Name: "scheduler", Logger: logger.Logger, CloseLimit: closeLimit, Watch: pins.Watch}
	if logger.HasFile() {
		d.Reopen = logger.Reopen
	}
	d.NextStart = daemon.NewNextStart(o.configFile, func(ctx context.Context, running daemon.Service) error {
		next, err := o.load(cmd.Flags())
		if err != nil {
			return err
		}
		if err := daemon.CheckDataDir(cfg.DataDir, next.DataDir); err != nil {
			return err
		}
		return running.(service).CheckNextStart(ctx, next.Server())
	})
	level := cfg.Log.Level
	d.Reload = func(daemon.Service) error {
		read, err := o.load(cmd.Flags())
		if err != nil {
			return err
		}
		if read.Log.Level != level { // otherwise a level that was set over HTTP stays
			level = read.Log.Level
			if err := logger.Level.Set(level); err != nil {
				return err
			}
		}
		read.Log.Level = cfg.Log.Level
		later, err := config.Differences(read, cfg)
		if later != "" {
			logger.Warn("settings in the configuration file take a restart", zap.String("settings", later))
		}
		return err
	}
	return d.Run(func(ctx context.Context) (daemon.Service, error) {
		logger.Info("starting a scheduler", zap.String("release", version.Release), zap.String("git-hash", version.Hash()),
			zap.String("settings", settings))
		if warning := cfg.WithoutEffect(); warning != "" {
			logger.Warn(warning)
		}
		daemon.LimitMemory(uint64(cfg.MemoryUsageLimit), logger.Logger)
		return o.start(ctx, cfg, logger, d.NextStart)
	})
}

// service adapts a scheduler and the sweeper of leases to package daemon.
type service struct {
	*server.Server
	stopSweeper func()
}

// Close stops the sweeper first, because its last commits need timestamps.
func (s service) Close() {
	s.stopSweeper()
	s.Server.Close()
}

func (s service) Fatal() <-chan error { return s.Err() }

// Stuck checks whether the client port, which all requests use, still answers.
func (s service) Stuck(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return s.Ping(ctx)
}

func (o *options) start(ctx context.Context, cfg *Config, logger *log.Logger,
	next *daemon.NextStart,
) (daemon.Service, error) {
	sc := cfg.Server()
	sc.ForceNewCluster, sc.Recover = o.force, o.records
	sc.Logger, sc.LogLevel, sc.RecentLog = logger.Logger, logger.Level, logger.Recent
	sc.Version = version.Release
	sc.Registry = prometheus.NewRegistry()
	sc.Registry.MustRegister(logger.Metric(), next.Metric(), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	s, err := server.New(sc)
	if err != nil {
		return nil, err
	}
	if err := s.Start(ctx); err != nil {
		return nil, err
	}
	return service{s, sweeper.Start(s, client.Options{Files: sc.Security, Logger: sc.Logger})}, nil
}
