package spoolcmd

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/rpc"
)

// revokedFile is the file in the data directory with the cluster's revoked keys.
const revokedFile = "REVOKED"

// securePort returns the protection of the spool's own port, which is none without security.client-names.
// stop ends the goroutine that follows the cluster's revoked keys.
func securePort(cfg *Config, pd *pdapi.Client, logger *zap.Logger) (_ rpc.Security, stop func(), _ error) {
	files := cfg.Security.portFiles()
	port, err := rpc.NewSecurity(files, logger)
	if err != nil || !port.Enabled() {
		return port, func() {}, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	revoked := &pdapi.Revocations{Client: pd, Port: port, File: filepath.Join(cfg.DataDir, revokedFile), Logger: logger}
	if err := revoked.Load(ctx); err != nil {
		cancel()
		return port, nil, err
	}
	var following sync.WaitGroup
	following.Go(func() { revoked.Follow(ctx) })
	return port, func() { cancel(); following.Wait() }, nil
}

// announceExpiry registers the metrics of the spool's certificate, and logs a warning while its end is near.
// stop ends the goroutine that does so.
func announceExpiry(cfg *Config, logger *zap.Logger, registry prometheus.Registerer) (stop func(), _ error) {
	security, err := rpc.NewSecurity(cfg.Security.Files(), logger)
	if err != nil || !security.Enabled() {
		return func() {}, err
	}
	registry.MustRegister(security.Metrics()...)
	stopped := make(chan struct{})
	var announcing sync.WaitGroup
	announcing.Go(func() {
		for {
			security.Expiry()
			select {
			case <-time.After(time.Minute):
			case <-stopped:
				return
			}
		}
	})
	return func() { close(stopped); announcing.Wait() }, nil
}
