package node

import (
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/kv/storage/purge"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Erasure removes the data of deleted keyspaces from the store's files, after purgeKeyspaces has deleted it.
// Every store does that, since it may have had a replica earlier. It records only what it has finished, so a
// store that was away or has restarted needs no further step.

// eraseAfter is the number of store heartbeats between two erasures. Deletions in quick succession share one,
// and after a start the replicas catch up first.
const eraseAfter = 6

// eraseKeyspaces erases deleted keyspaces, until ctx ends.
func (n *Node) eraseKeyspaces(ctx context.Context) {
	db, ok := n.engines.dataEngine.(*pebbledb.DB)
	if !ok {
		return
	}
	pause := min(eraseAfter*n.cfg.Raftstore.StoreHeartbeatInterval.Duration, time.Minute)
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		c := n.scheduler.cluster.Load()
		if c == nil || len(c.Deleted()) == 0 {
			continue
		}
		if err := n.eraseDue(ctx, db, c); err != nil && ctx.Err() == nil {
			n.logger.Warn("the files still have data of deleted keyspaces: the store tries again", zap.Error(err))
		}
	}
}

// eraseDue erases the keyspaces of which the store has neither keys nor entries, unless it has done so.
func (n *Node) eraseDue(ctx context.Context, db *pebbledb.DB, c *registration.Cluster) error {
	dir := n.engines.directory()
	recorded, err := dir.Erased()
	if err != nil {
		return err
	}
	found, err := purge.Look(db, c, func() []*metapb.Region { return nil })
	if err != nil {
		return err
	}
	erased, due := found.Unerased(c.Deleted(), recorded)
	if len(due) > 0 {
		n.compactLogs(due)
	}
	if due = slices.DeleteFunc(due, n.hasEntries); len(due) > 0 {
		if err := n.erase(ctx, db, due); err != nil {
			return err
		}
	}
	if erased = erased.With(due...); slices.Equal(erased, recorded) {
		return nil
	}
	return dir.SetErased(erased)
}

// hasEntries reports whether a raft log of deleted keyspaces has more than its last entry, which is the one
// that has truncated it.
func (n *Node) hasEntries(run registration.IDRun) bool {
	var regions []uint64
	n.store.Views(func(id uint64, v *machine.RegionView) bool {
		if purge.Inside(registration.KeyspaceIDs{run}, v.Region) {
			regions = append(regions, id)
		}
		return true
	})
	return slices.ContainsFunc(regions, func(id uint64) bool {
		state, err := n.engines.raftLog.State(id)
		if err != nil || state.GetLastIndex() == 0 {
			return err != nil
		}
		_, err = n.engines.raftLog.Entries(id, state.LastIndex-1, state.LastIndex, 0)
		return !stderrors.As(err, new(*logstore.GapError))
	})
}

// erase rewrites the files of the data engine, and then those of the raft log.
func (n *Node) erase(ctx context.Context, db *pebbledb.DB, ids registration.KeyspaceIDs) error {
	var ranges []engine.Range
	for _, run := range ids {
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := run.Range(mode)
			ranges = append(ranges, engine.Range{Start: start, End: end})
		}
	}
	left, err := db.Erase(ctx, ranges)
	if err != nil {
		return err
	}
	log, inSegments := n.engines.raftLog.(*segmentlog.Log)
	if inSegments {
		for log.Retire(); log.Retiring(); { // collectLog replaces the segments
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(purgeEvery):
			}
		}
	}
	if left > 0 || !inSegments {
		n.logger.Warn("deleted keyspaces are erased only in part", zap.Any("ids", ids), zap.Int("blob-files-left", left),
			zap.Bool("raft-log-left", !inSegments))
	} else {
		n.logger.Info("deleted keyspaces are erased", zap.Any("ids", ids))
	}
	return nil
}
