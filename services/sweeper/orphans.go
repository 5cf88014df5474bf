package sweeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/receipt"
)

// The scan for orphans reads the values of all keys that expire, so it pauses for much longer than it works.
const (
	// orphanShare times the duration of a step is the pause after it.
	orphanShare = 20
	// orphanPause is the least pause between two passes.
	orphanPause = 10 * time.Second
	// fullStep is the number of orphans from which a step is followed by the next one without a pause.
	fullStep = 128
)

// deleteOrphans deletes the rows of keys that were deleted or made permanent, until ctx ends. Its errors
// delay no expiry, and so are not part of the report.
func (k *keyspace) deleteOrphans(ctx context.Context, store lease.Store) {
	scan := lease.NewOrphanScan(orphanStore{store})
	for pause := orphanPause; wait.Sleep(ctx, pause); {
		began := time.Now()
		p, err := scan.Step(ctx)
		if err != nil {
			k.log.Debug("the rows of deleted keys with a lease or a TTL remain for now", zap.Error(err))
		}
		pause = pauseAfter(p, time.Since(began))
	}
}

func pauseAfter(p lease.Progress, took time.Duration) time.Duration {
	pause := min(orphanShare*took, countTimeout)
	switch {
	case !p.More:
		return max(pause, orphanPause)
	case p.Entries >= fullStep:
		return 0
	}
	return pause
}

// orphanStore uses the allowance of expiries only for deletions, which a full keyspace would slow down. Its
// reads would use up that allowance.
type orphanStore struct{ lease.Store }

// Commit implements lease.Store.
func (s orphanStore) Commit(ctx context.Context, start uint64, writes []lease.Row) error {
	return s.Store.Commit(kvclient.WithSource(ctx, receipt.Expiry), start, writes)
}
