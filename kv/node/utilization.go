package node

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/proto/registration"
)

var workerBusy = prometheus.NewDesc("shoal_worker_busy_seconds_total",
	"Time for which a worker has worked, with its waits for the disk and for a core. At a rate near 1 it is saturated.",
	[]string{"kind", "worker"}, nil)

// busyTimes has the time for which each worker has worked since the start. A pool, in which any goroutine can
// take any work, counts as one worker with the mean time of its goroutines.
type busyTimes map[registration.WorkerKind][]time.Duration

func (n *Node) busyTimes() busyTimes {
	times := n.store.BusyTimes()
	times[registration.Executor] = []time.Duration{n.server.ExecutorTime()}
	times[registration.DiskReaders] = []time.Duration{n.engines.readers.Stats().Busy}
	for _, db := range n.engines.pebbles {
		if db.name == stateDir {
			times[registration.Compactions] = []time.Duration{db.CompactionTime()}
		}
	}
	return times
}

// since returns the utilization in a window. Work counts when it ends, so it can exceed the window.
func (t busyTimes) since(before busyTimes, window time.Duration) map[registration.WorkerKind]registration.Utilization {
	all := make(map[registration.WorkerKind]registration.Utilization)
	for kind, workers := range t {
		var busiest, sum uint64
		for i, earlier := range before[kind] {
			percent := uint64(100 * min(workers[i]-earlier, window) / window)
			busiest, sum = max(busiest, percent), sum+percent
		}
		all[kind] = registration.Utilization{Busiest: busiest, Mean: sum / uint64(len(workers))}
	}
	return all
}

func (t busyTimes) collect(ch chan<- prometheus.Metric) {
	for kind, workers := range t {
		for i, busy := range workers {
			ch <- prometheus.MustNewConstMetric(workerBusy, prometheus.CounterValue, busy.Seconds(), string(kind),
				strconv.Itoa(i))
		}
	}
}
