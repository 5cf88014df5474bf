// Package httpcmd (internal) implements `shoal http`, which runs a gateway (package gateway).
package httpcmd

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/services/gateway"
)

// Command returns `shoal http`.
func Command() *cobra.Command {
	var file string
	var check, sample bool
	cmd := &cobra.Command{
		Use:   "http",
		Short: "Serve the cluster's keys over HTTP, for curl and every language",
		Long: `Serve the cluster's keys over HTTP, to the clients for Python and TypeScript and to any other program.

  GET, PUT, DELETE /v1/keys/KEY   a value; If-Match makes a write conditional
  GET /v1/scan, /v1/count         the keys with a prefix, in pages
  POST /v1/atomic, /v1/batch      checks, puts, deletes and counters in one transaction
  GET /v1/watch                   changes, as NDJSON or server-sent events
  GET /openapi.json, /health, /metrics

The gateway has no disk, so any number of them can run behind a load balancer. In an unused cluster, its first write makes the
cluster hold transactions.

Without TLS, every program that reaches the address can read and change all keys. In a cluster with TLS, each request needs a
client certificate or a bearer token, and has the grants of its name. The gateway's own certificate needs the right admin.

Flags override the configuration file, which overrides the defaults.`,
		Example: `  shoal http --pd 127.0.0.1:2379
  curl -X PUT -d world http://127.0.0.1:8379/v1/keys/hello
  curl http://127.0.0.1:8379/v1/keys/hello
  curl -N 'http://127.0.0.1:8379/v1/watch?prefix=hello'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if sample {
				return daemon.PrintSample(cmd.OutOrStdout(), DefaultConfig())
			}
			cfg, err := load(file, cmd.Flags())
			if err != nil {
				return err
			}
			if !check {
				return serve(cfg, daemon.NewNextStart(file, func(context.Context, daemon.Service) error {
					_, err := load(file, cmd.Flags())
					return err
				}))
			}
			if err = daemon.CheckLog(cmd.ErrOrStderr(), cfg.Log); err == nil {
				_, err = io.WriteString(cmd.OutOrStdout(), "config check successful\n")
			}
			return err
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	DefaultConfig().flags(f)
	f.StringVarP(&file, "config", "C", "", "configuration `file` in TOML")
	f.BoolVar(&check, "config-check", false, "check the configuration and exit")
	f.BoolVar(&sample, "print-sample-config", false, "print a configuration file with all defaults and exit")
	return cmd
}

func serve(cfg *Config, next *daemon.NextStart) error {
	logger, err := log.NewRedacted(cfg.Log, cfg.Security.RedactInfoLog)
	if err != nil {
		return err
	}
	defer func() { _ = logger.Close() }() // nothing more will be logged
	if err := daemon.Announce(logger.Logger, "gateway", cfg, DefaultConfig()); err != nil {
		return err
	}
	if cfg.OTLPEndpoint != "" {
		stop, err := exportSpans(cfg.OTLPEndpoint, logger.Logger)
		if err != nil {
			return err
		}
		defer stop()
	}
	o := cfg.options()
	o.Logger, o.Registry = logger.Logger, daemon.NewRegistry(logger.Metric(), next.Metric())
	// A request that is cut off at the end may still wait for the outcome of its commit.
	d := &daemon.Daemon{Name: "gateway", Logger: logger.Logger, CloseLimit: o.Drain + gateway.CloseTimeout + 5*time.Second}
	d.NextStart = next
	if logger.HasFile() {
		d.Reopen = logger.Reopen
	}
	return d.Run(func(context.Context) (daemon.Service, error) { return gateway.Start(o) })
}
