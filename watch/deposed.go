package watch

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// A store that hangs ends no stream, and gRPC's keepalive needs 13 s to notice that. A shorter limit of
// silence would end the streams of slow links too. So the watcher asks the scheduler about a feed that has
// been silent for a short time, and leaves the store only if the region has another leader.
const (
	// doubtAfter is longer than the interval of a store's resolved timestamps, and than an election.
	doubtAfter = 1500 * time.Millisecond
	// doubtEvery is the least time between two questions about one store, and their timeout.
	doubtEvery = 500 * time.Millisecond
)

// regionLookup is the scheduler's GetRegionByID.
type regionLookup func(ctx context.Context, id uint64) (*metapb.Region, *metapb.Peer, error)

// endDeposed ends the streams with a silent feed whose region has a leader on another store.
func (w *Watcher) endDeposed(now time.Time, lookUp regionLookup) {
	for to, region := range w.doubted(now) {
		ctx, cancel := context.WithTimeout(w.ctx, doubtEvery)
		_, leader, err := lookUp(ctx, region)
		cancel()
		if id := leader.GetStoreId(); err == nil && id != 0 && id != to.id {
			to.cancel() // receive releases the ranges
		}
	}
}

// doubted returns one silent region for each stream that is due for a question. It omits the feeds whose
// leader a store has named, because the scheduler may never hear of that leader.
func (w *Watcher) doubted(now time.Time) map[*storeStream]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting >= maxWaiting || now.Sub(w.resumed) < doubtAfter {
		return nil // the watcher itself has not been reading
	}
	regions := make(map[*storeStream]uint64)
	for _, to := range w.stores {
		if now.Sub(to.doubtedAt) < doubtEvery {
			continue
		}
		to.doubtedAt = now
		for _, f := range to.feeds {
			if now.Sub(f.heardAt) > doubtAfter && !f.named {
				regions[to] = f.of.Id
				break
			}
		}
	}
	return regions
}
