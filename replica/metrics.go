package replica

import (
	"context"
	stderrors "errors"

	"github.com/prometheus/client_golang/prometheus"
)

// registry registers a host's metrics in place of those of a host that has ended. So a program can start its
// host again with the same Config.Metrics, and the last values can be read until then.
type registry struct {
	prometheus.Registerer
	// host ends with the host.
	host context.Context
}

// hostMetric is a collector that knows whether its host has ended.
type hostMetric struct {
	prometheus.Collector
	host context.Context
}

func (h *Host) registry() registry {
	if h.cfg.Metrics == nil {
		return registry{prometheus.NewRegistry(), h.ctx}
	}
	return registry{h.cfg.Metrics, h.ctx}
}

func (r registry) Register(c prometheus.Collector) error {
	metric := &hostMetric{c, r.host}
	err := r.Registerer.Register(metric)
	var taken prometheus.AlreadyRegisteredError
	if !stderrors.As(err, &taken) {
		return err
	}
	old, ok := taken.ExistingCollector.(*hostMetric)
	if !ok || old.host.Err() == nil {
		return err
	}
	r.Unregister(old)
	return r.Registerer.Register(metric)
}

func (r registry) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}
