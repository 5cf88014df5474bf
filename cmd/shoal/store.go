package main

import (
	"context"
	"io"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/client"
)

// store is a node with its connection to the scheduler. Only this file connects the store's code with the
// scheduler's client.
type store struct {
	*node.Node
	leave     time.Duration // the time that other stores have to take over the leadership of regions
	scheduler *client.Client
	held      io.Closer // the lock of the data directory
}

// schedulersFile is a file in the data directory with the latest known addresses of the schedulers: those in
// the configuration may be out of date.
const schedulersFile = "SCHEDULERS"

// checkStore is the part of --config-check that needs the store's data.
func checkStore(cfg *config.Config) error {
	return node.Check(cfg, node.WithEngine(config.EngineBadger, openBadger))
}

// startStore waits for the scheduler and then starts a node.
func startStore(ctx context.Context, cfg *config.Config, logger *log.Logger,
	registry *prometheus.Registry,
) (daemon.Service, error) {
	security, err := rpc.NewSecurity(cfg.Security.Files(), logger.Logger)
	if err != nil {
		return nil, err
	}
	dial := func(_ context.Context, addr string) (*grpc.ClientConn, error) { return rpc.Dial(addr, security) }
	var opts []client.Option
	var held io.Closer = io.NopCloser(nil)
	if cfg.Storage.Engine != config.EngineMem {
		if held, err = daemon.Hold(cfg.Storage.DataDir, "store"); err != nil {
			return nil, err
		}
		opts = append(opts, client.Remember(filepath.Join(cfg.Storage.DataDir, schedulersFile)))
	}
	scheduler, err := client.New(ctx, cfg.PD.Endpoints, dial, logger.Logger, opts...)
	if err != nil {
		return nil, err
	}
	n, err := node.Start(ctx, cfg, scheduler, logger.Logger, registry,
		node.WithEngine(config.EngineBadger, openBadger), node.WithLogLevel(logger.Level), node.WithRecentLog(logger.Recent),
		node.WithBuild(version.Hash()), node.WithCores(node.EnsureProcessors()),
		node.WithSecurity(security))
	if err != nil {
		scheduler.Close()
		return nil, err
	}
	return &store{Node: n, leave: cfg.Server.GracefulShutdownTimeout.Duration / 2, scheduler: scheduler, held: held}, nil
}

// Close transfers the leadership of regions to other stores, stops the node, and then closes the connection
// to the scheduler, which the node uses until its end.
func (s *store) Close() {
	s.Node.Leave(s.leave)
	s.Node.Close()
	s.scheduler.Close()
	_ = s.held.Close() // nothing was written
}

// CheckNextStart returns the error with which the store would refuse to start with a configuration.
func (s *store) CheckNextStart(ctx context.Context, cfg *config.Config) error {
	return node.CheckNextStart(ctx, s.Node, cfg)
}

// ReportNextStart passes the result of that check to the cluster's health.
func (s *store) ReportNextStart(problem string) { node.ReportNextStart(s.Node, problem) }
