package local

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/services/sweeper"
)

// startSchedulers starts all schedulers concurrently, because the members of a new group wait for each other.
// If one fails, it stops the others.
func (c *Cluster) startSchedulers(ctx context.Context) error {
	configs, err := c.schedulerConfigs()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	started := make([]*server.Server, len(configs))
	var starting sync.WaitGroup
	for i, cfg := range configs {
		starting.Go(func() {
			s, err := startScheduler(ctx, cfg)
			if err != nil {
				cancel(errors.Annotate(err, cfg.Name)) // the first cause is kept
				return
			}
			started[i] = s
		})
	}
	starting.Wait()
	for i, s := range started {
		if s != nil {
			c.schedulers = append(c.schedulers, s)
			reach := client.Options{Files: configs[i].Security, Logger: configs[i].Logger}
			c.stopSweepers = append(c.stopSweepers, sweeper.Start(s, reach))
			c.watch(configs[i].Name, s.Err(), c.closing)
		}
	}
	return context.Cause(ctx)
}

func startScheduler(ctx context.Context, cfg server.Config) (*server.Server, error) {
	s, err := server.New(cfg)
	if err != nil {
		return nil, err
	}
	return s, s.Start(ctx)
}

// schedulerConfigs returns the configuration of each scheduler, with its name, directory and addresses, and
// the list of all members.
func (c *Cluster) schedulerConfigs() ([]server.Config, error) {
	var configs []server.Config
	var group []string
	for i := range c.opts.Schedulers {
		cfg := c.opts.Scheduler
		cfg.Name = SchedulerName(i, c.opts.Schedulers)
		cfg.DataDir = filepath.Join(c.opts.Dir, cfg.Name)
		if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
			return nil, errors.WithStack(err)
		}
		at := c.opts.Listen(cfg.Name)
		client, err := c.listenURL(at.Addr)
		if err != nil {
			return nil, errors.Annotate(err, cfg.Name)
		}
		peer, err := c.listenURL(at.Other)
		if err != nil {
			return nil, errors.Annotate(err, cfg.Name)
		}
		cfg.ClientURLs, cfg.PeerURLs = []string{client}, []string{peer}
		cfg.AdvertiseClientURLs, cfg.AdvertisePeerURLs, cfg.InitialCluster, cfg.Join = nil, nil, "", ""
		cfg.Logger, cfg.Registry = c.opts.Logger(cfg.Name), registry()
		configs = append(configs, cfg)
		group = append(group, cfg.Name+"="+peer)
	}
	if len(configs) > 1 {
		for i := range configs {
			configs[i].InitialCluster = strings.Join(group, ",")
		}
	}
	return configs, nil
}

// listenURL returns the URL for an address of a scheduler, which cannot listen on port 0.
func (c *Cluster) listenURL(addr string) (string, error) {
	scheme := "http://"
	if c.opts.Scheduler.Security.Enabled() {
		scheme = "https://"
	}
	addr, err := withPort(addr)
	return scheme + addr, err
}
