package node

import (
	"context"
	"time"

	"go.uber.org/zap"
)

// collectTablesEvery is the interval at which the store removes tables whose client has not ingested them.
const collectTablesEvery = time.Minute

// collectTables removes them at this interval, until ctx ends.
func (n *Node) collectTables(ctx context.Context) {
	ticker := time.NewTicker(collectTablesEvery)
	defer ticker.Stop()
	for {
		if err := n.kv.CollectTables(); err != nil {
			n.logger.Warn("cannot remove the tables of unfinished bulk loads", zap.Error(err))
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
