package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// SetShortOfCPU reports whether CPU time limits the store. Meanwhile the answers of streams say so, and
// Shoal's clients send their writes in waves (client/internal/conn/waves.go).
func (s *Server) SetShortOfCPU(short bool) { s.metrics.shortOfCPU.Store(short) }

// WhenAWaveArrives sets a function that is called for each message in which a client has gathered its writes.
// The function must not block. Call this before the server serves.
func (s *Server) WhenAWaveArrives(note func()) { s.onWave = note }

func (s *Server) noteWave() {
	s.metrics.waves.Add(1)
	if s.onWave != nil {
		s.onWave()
	}
}

// load returns the transport_layer_load of a stream's next message.
func (s *Server) load() uint64 {
	if s.metrics.shortOfCPU.Load() {
		return atomicpb.ShortOfCPU
	}
	return 0
}

// writesShortOfCPU returns the number of writes in progress while the store is short of CPU, and otherwise 0.
func (s *Server) writesShortOfCPU() int {
	if !s.metrics.shortOfCPU.Load() {
		return 0
	}
	return int(s.metrics.running.Load())
}

var wavesDesc = prometheus.NewDesc("shoal_server_waves_total",
	"Messages with writes that a client has delayed to send them together (a wave), because a store was short of CPU.",
	nil, nil)

var shortOfCPUDesc = prometheus.NewDesc("shoal_server_short_of_cpu",
	"1 while the store uses most of its cores or often waits for one. It then lets writes wait for larger batches.", nil, nil)

func (m *metrics) collectShortOfCPU() prometheus.Metric {
	value := 0.0
	if m.shortOfCPU.Load() {
		value = 1
	}
	return prometheus.MustNewConstMetric(shortOfCPUDesc, prometheus.GaugeValue, value)
}
