package node

import (
	"context"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/server/status"
)

// compact compacts the store's engines for an administrator.
func (e *engines) compact(ctx context.Context) (done status.Compacted, err error) {
	if len(e.pebbles) == 0 {
		return done, errors.Errorf("only the engine pebble is compacted on request, and this store has %s",
			e.cfg.Storage.Engine)
	}
	if !e.compacting.TryLock() {
		return done, errors.New("it is being compacted already")
	}
	defer e.compacting.Unlock()
	done.Before = e.pebbleBytes()
	e.logger.Info("an administrator compacts the store", zap.Uint64("bytes", done.Before))
	for _, db := range e.pebbles {
		if err := db.Compact(ctx); err != nil {
			e.logger.Warn("the compaction has ended early", zap.String("engine", db.name), zap.Error(err))
			return done, errors.Annotatef(err, "the %s engine is compacted in part", db.name)
		}
	}
	done.After = e.pebbleBytes()
	e.logger.Info("the store is compacted", zap.Uint64("bytes", done.After))
	return done, nil
}
