package node

import (
	"context"
	"sync"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/server/status"
)

// startLogCollection frees the segments of an idle raft log, until the returned function is called.
func (n *Node) startLogCollection() (end func()) {
	log, ok := n.raftLog.(*segmentlog.Log)
	if !ok {
		return nil
	}
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		if err := log.KeepCollecting(n.full.urgent.Load, stop); err != nil {
			n.store.Fail(err)
		}
	})
	return func() { close(stop); running.Wait() }
}

// compact compacts the store's engines for an administrator.
func (n *Node) compact(ctx context.Context) (done status.Compacted, err error) {
	if len(n.pebbles) == 0 {
		return done, errors.Errorf("only the engine pebble is compacted on request, and this store has %s",
			n.cfg.Storage.Engine)
	}
	if !n.compacting.TryLock() {
		return done, errors.New("it is being compacted already")
	}
	defer n.compacting.Unlock()
	done.Before = n.engineBytes()
	n.logger.Info("an administrator compacts the store", zap.Uint64("bytes", done.Before))
	for _, db := range n.pebbles {
		if err := db.Compact(ctx); err != nil {
			n.logger.Warn("the compaction has ended early", zap.String("engine", db.name), zap.Error(err))
			return done, errors.Annotatef(err, "the %s engine is compacted in part", db.name)
		}
	}
	done.After = n.engineBytes()
	n.logger.Info("the store is compacted", zap.Uint64("bytes", done.After))
	return done, nil
}

// engineBytes returns the size of the data in the pebble engines, with garbage.
func (n *Node) engineBytes() (size uint64) {
	for _, db := range n.pebbles {
		m := db.Metrics()
		size += m.TableBytes + m.UnflushedBytes
	}
	return size
}
