//go:build badger && e2e

package integration

import (
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/badgerdb"
)

func init() { engines[config.EngineBadger] = openBadger }

// openBadger uses small memtables, because six badger engines share this process.
func openBadger(dir string, _ int64, _ *config.Config, logger *zap.Logger, onFatal func(error)) (engine.Engine,
	func() uint64, error,
) {
	db, err := badgerdb.Open(badgerdb.Options{
		Dir: dir, Logger: logger, OnFatal: onFatal, MemTableBytes: 4 << 20,
		// At each start, badger clears a table of counters whose size grows with the cache. With the default
		// cache size, that takes seconds.
		BlockCacheBytes: 16 << 20,
	})
	if err != nil {
		return nil, nil, err
	}
	return db, db.DiskBytes, nil
}
