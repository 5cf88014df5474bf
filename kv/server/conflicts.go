package server

import (
	"cmp"
	"sync/atomic"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/atomicpb"
)

// conflicts counts the conflicts between transactions, under TiKV's names. Its zero value is ready for use.
type conflicts struct {
	prewrite, lock, deadlock atomic.Uint64 // rejected keys
	waiting                  atomic.Int64  // requests that wait for a lock or a turn
}

var (
	conflictDesc = prometheus.NewDesc("tikv_storage_mvcc_conflict_counter",
		"Keys that a transaction could not change because another one had committed a newer version.", []string{"type"},
		nil)
	waitingDesc = prometheus.NewDesc("tikv_lock_manager_wait_table_status",
		"Requests that wait for locks of other transactions, or for their turn at a hot key.", []string{"type"}, nil)
	lockErrorDesc = prometheus.NewDesc("tikv_lock_manager_error_counter",
		"Lock requests that were refused because of a deadlock.", []string{"type"}, nil)
)

// refusalsOf returns the errors of a response that other transactions may have caused. It omits the locks in
// a scan's rows, because clients read these keys again with a get.
func refusalsOf(r request.Response) []*kvrpcpb.KeyError {
	var first *kvrpcpb.KeyError
	switch r := r.(type) {
	case *kvrpcpb.PrewriteResponse:
		return r.Errors
	case *kvrpcpb.PessimisticLockResponse:
		return r.Errors
	case *kvrpcpb.GetResponse:
		first = r.Error
	case *kvrpcpb.BatchGetResponse:
		first = r.Error
		for _, p := range r.Pairs {
			first = cmp.Or(first, p.Error)
		}
	case *kvrpcpb.RawCoprocessorResponse: // an atomic command or a validation names its first conflict
		var res atomicpb.Response
		if res.Decode(r.Data) == nil {
			first = res.Refused
		}
	}
	if first == nil {
		return nil
	}
	return []*kvrpcpb.KeyError{first}
}

// count counts the conflicts among the refusals of a response.
func (c *conflicts) count(r request.Response, refused []*kvrpcpb.KeyError) {
	_, locking := r.(*kvrpcpb.PessimisticLockResponse)
	for _, e := range refused {
		switch {
		case e.Deadlock != nil:
			c.deadlock.Add(1)
		case e.Conflict != nil && locking:
			c.lock.Add(1)
		case e.Conflict != nil:
			c.prewrite.Add(1)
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
