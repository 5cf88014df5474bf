package server

import (
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// conflicts counts the conflicts between transactions, under TiKV's names. Its zero value is ready for use.
type conflicts struct {
	prewrite, lock, deadlock atomic.Uint64 // rejected keys
	waiting                  atomic.Int64  // requests that wait for a lock
}

var (
	conflictDesc = prometheus.NewDesc("tikv_storage_mvcc_conflict_counter",
		"Keys that a transaction could not change because another one had committed a newer version.", []string{"type"},
		nil)
	waitingDesc = prometheus.NewDesc("tikv_lock_manager_wait_table_status",
		"Requests that wait for locks of other transactions.", []string{"type"}, nil)
	lockErrorDesc = prometheus.NewDesc("tikv_lock_manager_error_counter",
		"Lock requests that were refused because of a deadlock.", []string{"type"}, nil)
)

// count counts the conflicts in a response.
func (c *conflicts) count(r request.Response) {
	switch r := r.(type) {
	case *kvrpcpb.PrewriteResponse:
		for _, e := range r.Errors {
			if e.Conflict != nil {
				c.prewrite.Add(1)
			}
		}
	case *kvrpcpb.RawCoprocessorResponse: // an atomic command or a validation names its first conflict
		var res atomicpb.Response
		if res.Decode(r.Data) == nil && res.Refused.GetConflict() != nil {
			c.prewrite.Add(1)
		}
	case *kvrpcpb.PessimisticLockResponse:
		for _, e := range r.Errors {
			if e.Conflict != nil {
				c.lock.Add(1)
			}
			if e.Deadlock != nil {
				c.deadlock.Add(1)
			}
		}
	}
}

// Describe implements prometheus.Collector.
func (c *conflicts) Describe(ch chan<- *prometheus.Desc) {
	ch <- conflictDesc
	ch <- waitingDesc
	ch <- lockErrorDesc
}

// Collect implements prometheus.Collector.
func (c *conflicts) Collect(ch chan<- prometheus.Metric) {
	count := func(d *prometheus.Desc, n uint64, kind string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), kind)
	}
	count(conflictDesc, c.prewrite.Load(), "prewrite_write_conflict")
	count(conflictDesc, c.lock.Load(), "acquire_pessimistic_lock_conflict")
	count(lockErrorDesc, c.deadlock.Load(), "deadlock")
	ch <- prometheus.MustNewConstMetric(waitingDesc, prometheus.GaugeValue, float64(c.waiting.Load()), "txns")
}
