// Package spoolcmd (internal) implements `shoal spool`: a spool behind an HTTP server (http.go), and the
// commands that talk to it (client.go).
package spoolcmd

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/spool"
)

// Command returns `shoal spool`.
func Command() *cobra.Command {
	var file string
	var check, sample bool
	cmd := &cobra.Command{
		Use:   "spool",
		Short: "Take rows, and keep them on this machine while the cluster cannot take them",
		Long: `Take rows over HTTP, and keep them on this machine while the cluster cannot take them.

A spool runs beside an application and writes to a cluster of transactions. POST /write takes rows as NDJSON or CSV, as
"shoal ctl kv import" reads them. The parameter consistency says what the answer waits for:

  quorum  the rows are committed; this is the default
  all     they are also on every replica
  any     they are committed (status 200), or kept on this machine's disk (status 202)

Kept rows are written later, in their order. A key that has changed since then keeps its newer value, and the row goes to
losers.ndjson in the data directory. "shoal spool status" shows how many rows wait, and why.

Flags override the configuration file, which overrides the defaults.`,
		Example: `  shoal spool --pd 127.0.0.1:2379 --data-dir data/spool
  curl --data-binary '{"key":"hello","value":"world"}' 'http://127.0.0.1:8186/write?consistency=any'
  printf 'key,value\nhello,world\n' | shoal spool write - --format csv --consistency any
  shoal spool status`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if sample {
				return daemon.PrintSample(cmd.OutOrStdout(), DefaultConfig())
			}
			cfg, err := load(file, cmd.Flags())
			if err != nil {
				return err
			}
			if check {
				if err := daemon.CheckLog(cmd.ErrOrStderr(), cfg.Log); err != nil {
					return err
				}
				o := cfg.options()
				return daemon.ReportCheck(cmd.OutOrStdout(), cmd.ErrOrStderr(), o.CheckKeys(cmd.Context()))
			}
			return serve(cfg, daemon.NewNextStart(file, func(ctx context.Context, running daemon.Service) error {
				next, err := load(file, cmd.Flags())
				if err != nil {
					return err
				}
				if err := daemon.CheckDataDir(cfg.DataDir, next.DataDir); err != nil {
					return err
				}
				return running.(*service).CheckKeys(ctx, next.options())
			}))
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	DefaultConfig().flags(f)
	f.StringVarP(&file, "config", "C", "", "configuration `file` in TOML")
	f.BoolVar(&check, "config-check", false, "check the configuration and exit")
	f.BoolVar(&sample, "print-sample-config", false, "print a configuration file with all defaults and exit")
	cmd.AddCommand(statusCommand(), purgeCommand(), writeCommand(), replayCommand(), losersCommand())
	return cmd
}

// closeLimit is the time that requests get to end.
const closeLimit = 20 * time.Second

func serve(cfg *Config, next *daemon.NextStart) error {
	logger, err := log.NewRedacted(cfg.Log, cfg.Security.RedactInfoLog)
	if err != nil {
		return err
	}
	defer func() { _ = logger.Close() }() // nothing more will be logged
	held, err := daemon.Hold(cfg.DataDir, "spool")
	if err != nil {
		return err
	}
	defer func() { _ = held.Close() }() // the process ends
	d := &daemon.Daemon{Name: "spool", Logger: logger.Logger, CloseLimit: closeLimit, NextStart: next}
	if logger.HasFile() {
		d.Reopen = logger.Reopen
	}
	return d.Run(func(context.Context) (daemon.Service, error) {
		return start(cfg, logger.Logger, logger.Metric(), next.Metric())
	})
}

// service is a spool with its server.
type service struct {
	*spool.Spool
	server *http.Server
	fatal  chan error
	stop   func() // ends the goroutines for certificates, and the connection to the cluster
}

func start(cfg *Config, logger *zap.Logger, metrics ...prometheus.Collector) (_ *service, err error) {
	if err := daemon.Announce(logger, "spool", cfg, DefaultConfig()); err != nil {
		return nil, err
	}
	registry := daemon.NewRegistry(metrics...)
	o := cfg.options()
	if o.Dir, err = filepath.Abs(o.Dir); err != nil { // the status names the file of losers
		return nil, errors.WithStack(err)
	}
	o.Logger, o.Registry = logger, registry
	cluster, err := client.New(client.Options{PD: cfg.PD, Files: cfg.Security.Files(), Logger: logger})
	if err != nil {
		return nil, err
	}
	o.Connect = func(ctx context.Context) (*txnkv.Client, error) { return connect(ctx, cluster, cfg.Keyspace) }
	port, stopPort, err := securePort(cfg, cluster.API(), logger)
	if err != nil {
		return nil, err
	}
	stopAnnouncing, err := announceExpiry(cfg, logger, registry)
	life, end := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() { cluster.FollowMembers(life) })
	stop := func() { end(); following.Wait(); stopAnnouncing(); stopPort(); cluster.Close() }
	defer func() {
		if err != nil {
			stop()
		}
	}()
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, errors.Annotate(err, "cannot listen")
	}
	sp, err := spool.Open(o)
	if err != nil {
		_ = listener.Close() // it has no connection yet
		return nil, err
	}
	s := &service{Spool: sp, fatal: make(chan error, 1), stop: stop}
	s.server = rpc.HTTPServer(handler(sp, registry), rpc.Hosts{
		Names: append([]string{cfg.Addr}, cfg.Security.AllowedHosts...), Setting: "security.allowed-hosts",
	})
	listener = port.Limited(rpc.Limits{
		Connections: min(rpc.ClientConnections(), mostConnections), ConnectionsSetting: "fewer with a low ulimit -n",
	}).HTTP(listener)
	go func() {
		if err := s.server.Serve(listener); err != http.ErrServerClosed {
			s.fatal <- err
		}
	}()
	go func() {
		if err, ok := <-sp.Fatal(); ok {
			s.fatal <- err
		}
	}()
	logger.Info("taking rows", zap.String("url", port.URL(listener.Addr().String())+"/write"))
	return s, nil
}

// connect refuses a cluster of raw keys, and a keyspace that the spool cannot open.
func connect(ctx context.Context, c *client.Cluster, keyspace string) (*txnkv.Client, error) {
	if err := c.Follow(ctx, keyspace); err != nil {
		return nil, err
	}
	cluster, err := c.API().Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if cluster.Data == registration.RawData {
		return nil, errors.Annotate(spool.ErrDenied, "the cluster holds raw keys, and a spool needs one that holds transactions: "+
			registration.RawData.WayToChange())
	}
	txn, err := rawclient.Txn(ctx, c, keyspace)
	if keyspace == "" {
		return txn, err
	}
	if err != nil {
		return nil, errors.Annotatef(err, "keyspace %q", keyspace)
	}
	if rawclient.KeyspaceOf(txn).GetState() != keyspacepb.KeyspaceState_ENABLED {
		_ = txn.Close() // it has no transaction
		return nil, errors.Annotatef(spool.ErrDenied, "keyspace %q is disabled", keyspace)
	}
	return txn, nil
}

func (s *service) Fatal() <-chan error { return s.fatal }

// Stuck always returns nil: rows may wait for as long as the cluster does not take them.
func (s *service) Stuck(time.Duration) error { return nil }

func (s *service) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeLimit/2)
	defer cancel()
	_ = s.server.Shutdown(ctx) // requests that have not ended are cut off
	s.Spool.Close()
	s.stop()
}
