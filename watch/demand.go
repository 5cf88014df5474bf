package watch

import (
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
)

// demand asks the stores to resolve the newest change at once, if that is due. Otherwise Resolved would pass
// it only after their next periodic ticks (kv/closed/demand.go). The request is a NotifyTxnStatus with the
// timestamp as its checkpoint. It returns when the next call is due,
// or the zero time. Only lookUp calls it, because a stream allows one sender.
func (w *Watcher) demand() (again time.Time) {
	w.mu.Lock()
	ts, again := w.ranges.Demand(time.Now())
	var behind []*storeStream
	for _, to := range w.stores {
		if ts > 0 && to.isBehind(ts) {
			behind = append(behind, to)
		}
	}
	w.mu.Unlock()
	for _, to := range behind {
		notify := &cdcpb.ChangeDataRequest_NotifyTxnStatus_{NotifyTxnStatus: new(cdcpb.ChangeDataRequest_NotifyTxnStatus)}
		if err := to.stream.Send(&cdcpb.ChangeDataRequest{CheckpointTs: ts, Request: notify}); err != nil {
			to.cancel() // receive releases the ranges
		}
	}
	return again
}

// isBehind reports whether a feed of the stream has not resolved a timestamp.
func (s *storeStream) isBehind(ts uint64) bool {
	for _, f := range s.feeds {
		if f.sent < ts {
			return true
		}
	}
	return false
}
