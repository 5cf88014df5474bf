package playground

import (
	"path/filepath"

	"github.com/shoal-kv/shoal/log"
	"github.com/shoal-kv/shoal/services/gateway"
)

// startGateway starts an HTTP gateway in the playground's own process. It returns its URL, and the
// function that stops it. The cluster is useful without a gateway, so a failure is only reported.
func (p *playground) startGateway(pd string) (url string, stop func()) {
	if p.NoHTTP {
		return "", func() {}
	}
	cfg := log.Default()
	cfg.File.Filename = filepath.Join(p.dir, "gateway.log")
	logger, err := log.NewRedacted(cfg, p.configs.store.Security.RedactInfoLog)
	if err != nil {
		p.printf("there is no HTTP gateway: %v\n", err)
		return "", func() {}
	}
	g, err := gateway.Start(gateway.Options{Addr: p.at(gateway.Port), PD: pd, Files: p.files, Logger: logger.Logger})
	if err != nil {
		p.printf("there is no HTTP gateway: %v; `%s http --pd %s --addr HOST:PORT` starts one at another port\n", err,
			shortName(p.Binary), pd)
		_ = logger.Close() // it is empty
		return "", func() {}
	}
	return g.URL(), func() {
		g.Close()
		_ = logger.Close() // nothing more will be logged
	}
}
