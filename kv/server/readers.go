package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/readers"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Disk is what a server needs to let its reads overlap. Without it, a request that waits for the disk delays
// the other requests of its stream.
type Disk struct {
	// Readers observes the data engine's reads of files.
	Readers *readers.Pool
	// Engine is the data engine, into whose cache the server prefetches keys.
	Engine engine.Engine
}

// newPrefetcher is request.Rules.NewPrefetcher. It loads from the engine itself, because the command's
// snapshot serves only one goroutine, and would count each key twice in its region's load.
func (s *Server) newPrefetcher(owner keyspace.Space, keys [][]byte, load request.Load) request.Prefetcher {
	return s.deps.Disk.Readers.Prefetch(owner, len(keys), func(i int) {
		snap := s.deps.Disk.Engine.NewSnapshot()
		load(snap, keys[i])
		_ = snap.Close() // nothing that was read is used
	})
}

var (
	diskReadersDesc = prometheus.NewDesc("shoal_server_disk_readers",
		"Reads that wait for the disk while other goroutines continue their work.", nil, nil)
	diskPlacesDesc = prometheus.NewDesc("shoal_server_disk_reader_requests_total",
		"Times that a read has asked to wait for the disk alone. A refused one delays its client's other requests.",
		[]string{"result"}, nil)
)

// readerMetrics is the prometheus.Collector of a pool.
type readerMetrics struct{ pool *readers.Pool }

func (readerMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- diskReadersDesc
	ch <- diskPlacesDesc
}

func (m readerMetrics) Collect(ch chan<- prometheus.Metric) {
	stats := m.pool.Stats()
	ch <- prometheus.MustNewConstMetric(diskReadersDesc, prometheus.GaugeValue, float64(stats.Readers))
	ch <- prometheus.MustNewConstMetric(diskPlacesDesc, prometheus.CounterValue, float64(stats.Granted), "granted")
	ch <- prometheus.MustNewConstMetric(diskPlacesDesc, prometheus.CounterValue, float64(stats.Refused), "refused")
}
