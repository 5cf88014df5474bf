package node

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/hugepages"
	"github.com/shoal-kv/shoal/internal/wait"
)

const (
	// hugePagesInterval is the pause between two passes over the memory.
	hugePagesInterval = time.Second
	// hugePagesRetry is the pause after the kernel has found no huge page, because its search is expensive.
	hugePagesRetry = time.Minute
)

// useHugePages moves the heap into huge pages while the store is short of CPU. A request touches the cache,
// the memtables and its region's state in places that lie far apart, so address translation is a large part
// of its cost. A store with idle cores does not do this, because requests wait while a page is copied.
func (n *Node) useHugePages(ctx context.Context) {
	if !hugepages.Available() {
		return
	}
	var report sync.Once // fragmented memory can last as long as the store
	for wait.Sleep(ctx, hugePagesInterval) {
		if !n.meters.shortOfCPU.Load() {
			continue
		}
		if err := hugepages.Collapse(ctx); err != nil {
			report.Do(func() { n.logger.Info("some memory stays in small pages, trying again later", zap.Error(err)) })
			wait.Sleep(ctx, hugePagesRetry)
		}
	}
}
