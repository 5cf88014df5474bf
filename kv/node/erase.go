package node

import (
	"cmp"
	"context"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/config"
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

const (
	// eraseAfter is the number of store heartbeats between two rounds. Deletions in quick succession share one,
	// and after a start the replicas catch up first.
	eraseAfter = 6
	// blobPatience limits the rewrites of blob files in one round, and blobRoom the space that they take.
	blobPatience, blobRoom = 3 * time.Minute, 128 << 20
	// stuckRounds are skipped after one that has reached none of its blob files. Otherwise a neighbour who
	// overwrites large values could keep the store rewriting all the time.
	stuckRounds = 60
)

// erasable is what an erasure needs of pebbledb.DB.
type erasable interface {
	Erase(ctx context.Context, ranges []engine.Range) (blobs []uint64, err error)
	RewriteBlobs(ctx context.Context, blobs []uint64, patience time.Duration, room int64) ([]uint64, error)
	RemoveOldManifests(ctx context.Context) error
}

var _ erasable = (*pebbledb.DB)(nil)

// eraser is the state of a store's erasures between two rounds.
type eraser struct {
	db     erasable
	log    *segmentlog.Log // nil while the raft log is in an engine
	logger *zap.Logger
	// ids are the keyspaces of which only blob files are left, and blobs these files.
	ids   registration.KeyspaceIDs
	blobs []uint64
	// skip is the number of rounds until their next rewrite.
	skip int
	// manifestsRemoved is set once the manifests of earlier starts are removed.
	manifestsRemoved bool
}

// cannotErase reports whether the store has files from which it cannot erase anything. The command that
// deletes a keyspace names such stores.
func (n *Node) cannotErase() bool {
	_, ok := n.engines.dataEngine.(erasable)
	return !ok && n.cfg.Storage.Engine != config.EngineMem
}

// eraseKeyspaces erases deleted keyspaces, until ctx ends.
func (n *Node) eraseKeyspaces(ctx context.Context) {
	db, ok := n.engines.dataEngine.(erasable)
	if !ok {
		return
	}
	e := &eraser{db: db, logger: n.logger}
	e.log, _ = n.engines.raftLog.(*segmentlog.Log)
	for wait.Sleep(ctx, min(eraseAfter*n.cfg.Raftstore.StoreHeartbeatInterval.Duration, time.Minute)) {
		if c := n.scheduler.cluster.Load(); c != nil {
			if err := n.eraseDue(ctx, e, c); err != nil && ctx.Err() == nil {
				n.logger.Warn("the files still have data of deleted keyspaces: the store tries again", zap.Error(err))
			}
		}
	}
}

// eraseDue is one round. It erases the keyspaces of which the store has neither keys nor entries, unless it
// has done so.
func (n *Node) eraseDue(ctx context.Context, e *eraser, c *registration.Cluster) error {
	dir := n.engines.directory()
	recorded, err := dir.Erased()
	if err != nil {
		return err
	}
	if len(recorded) > 0 && !e.manifestsRemoved {
		if err := e.db.RemoveOldManifests(ctx); err != nil {
			return err
		}
		e.manifestsRemoved = true
	}
	found, err := purge.Look(n.engines.dataEngine, c, func() []*metapb.Region { return nil })
	if err != nil {
		return err
	}
	erased, due := found.Unerased(c.Deleted(), recorded)
	n.compactLogs(due)
	finished, err := e.erase(ctx, slices.DeleteFunc(due, n.hasEntries))
	if erased = erased.With(finished...); slices.Equal(erased, recorded) {
		return err
	}
	return cmp.Or(dir.SetErased(erased), err)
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

// erase begins or continues the erasure of keyspaces, and returns them if it has finished.
func (e *eraser) erase(ctx context.Context, ids registration.KeyspaceIDs) (_ registration.KeyspaceIDs, err error) {
	if !slices.Equal(ids, e.ids) {
		if err := e.begin(ctx, ids); err != nil {
			return nil, err
		}
	}
	if e.skip = max(e.skip-1, 0); e.skip > 0 || len(ids) == 0 {
		return nil, nil
	}
	before := len(e.blobs)
	if e.blobs, err = e.db.RewriteBlobs(ctx, e.blobs, blobPatience, blobRoom); err != nil {
		return nil, err
	}
	if left := len(e.blobs); left > 0 {
		if left == before {
			e.skip = stuckRounds
		}
		return nil, errors.Errorf("blob files that wait for their rewrite: %d", left)
	}
	if e.ids = nil; e.log == nil {
		e.logger.Warn("deleted keyspaces are erased only in part: the raft log is still in an engine", zap.Any("ids", ids))
	} else {
		e.logger.Info("deleted keyspaces are erased", zap.Any("ids", ids))
	}
	return ids, nil
}

// begin drops an unfinished erasure, and rewrites the tables of keyspaces and the logs.
func (e *eraser) begin(ctx context.Context, ids registration.KeyspaceIDs) (err error) {
	if e.ids, e.skip = nil, 0; len(ids) == 0 {
		return nil
	}
	var ranges []engine.Range
	for _, run := range ids {
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := run.Range(mode)
			ranges = append(ranges, engine.Range{Start: start, End: end})
		}
	}
	if e.blobs, err = e.db.Erase(ctx, ranges); err != nil {
		return err
	}
	if e.log != nil {
		for e.log.Retire(); e.log.Retiring(); { // collectLog replaces the segments
			if !wait.Sleep(ctx, purgeEvery) {
				return ctx.Err()
			}
		}
	}
	e.ids = ids
	return nil
}
