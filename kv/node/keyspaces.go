package node

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/storage/purge"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// keyspaces is the store's part in the limits and the deletion of keyspaces.
type keyspaces struct {
	restrictions commands.Restrictions
	refused      *prometheus.CounterVec
	throttled    throttled
	// purged are the keyspaces that are being deleted, and of which the last look has found no keys.
	purged atomic.Pointer[[]uint32]
}

func (k *keyspaces) init() {
	k.refused = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "shoal_keyspace_refused_total",
		Help: "Requests that a limit of their keyspace has rejected. Clients repeat those above a rate.",
	}, []string{"keyspace", "limit"})
	k.restrictions.Now = monotonic
	k.restrictions.Refused = func(name string, limit commands.Limit) {
		k.refused.WithLabelValues(name, string(limit)).Inc()
		k.throttled.add(name, limit)
	}
}

// describe reports how far the store is with the keyspaces that are being deleted.
func (k *keyspaces) describe(self *registration.Store) {
	var purged []uint32
	if p := k.purged.Load(); p != nil {
		purged = *p
	}
	purge.Describe(self, k.restrictions.Table().Archived(), purged)
}

// keyspaceName returns the name of a keyspace; empty if the store knows none with this ID.
func (n *Node) keyspaceName(id uint32) string {
	if id == keyspace.Default {
		return keyspace.DefaultName
	}
	if c := n.scheduler.cluster.Load(); c != nil {
		if i := slices.IndexFunc(c.Keyspaces, func(k registration.Keyspace) bool { return k.ID == id }); i >= 0 {
			return c.Keyspaces[i].Name
		}
	}
	return ""
}

// countFullKeyspaces keeps the sizes of full keyspaces exact until ctx ends, so that deletions open them.
func (n *Node) countFullKeyspaces(ctx context.Context) {
	for wait.Sleep(ctx, n.cfg.Raftstore.StoreHeartbeatInterval.Duration) {
		table := n.keyspaces.restrictions.Table()
		if table == nil {
			continue
		}
		for _, r := range n.leading() {
			if table.Full(r.StartKey) {
				n.store.CountExactly(r.Id)
			}
		}
	}
}

const (
	// purgeEvery is the interval of the looks for keys of deleted keyspaces while one is being deleted.
	// Otherwise only leftovers can appear, and the interval is leftoversEvery.
	purgeEvery, leftoversEvery = time.Second, 30 * time.Second
	// purgeWrites deletions are in progress at a time, each for at most purgePatience.
	purgeWrites, purgePatience = 16, 5 * time.Second
)

// purgeKeyspaces deletes the keys of deleted keyspaces in the regions that the store leads, and frees their
// space, until ctx ends.
func (n *Node) purgeKeyspaces(ctx context.Context) {
	tick := time.NewTicker(purgeEvery)
	defer tick.Stop()
	var looked time.Time
	var before purge.Found
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		c, deleting := n.scheduler.cluster.Load(), len(n.keyspaces.restrictions.Table().Archived()) > 0
		if c == nil || !deleting && time.Since(looked) < leftoversEvery {
			continue
		}
		found, err := purge.Look(n.engines.dataEngine, c, n.leading)
		if err != nil {
			n.logger.Warn("cannot look for the keys of deleted keyspaces", zap.Error(err))
		}
		n.keyspaces.purged.Store(&found.Purged)
		if len(found.Left) == 0 {
			looked = time.Now()
		}
		n.purge(ctx, found.Deletions)
		n.compactLogs(c.Deleted())
		n.reclaim(ctx, found.Emptied(before))
		before = found
	}
}

// compactLogs compacts the raft logs of deleted keyspaces. Otherwise each of their regions would keep up to
// a quarter of raft-log-gc-size-limit until it is merged, which takes at least split-merge-interval.
func (n *Node) compactLogs(deleted registration.KeyspaceIDs) {
	if len(deleted) == 0 {
		return
	}
	for _, r := range n.leading() {
		if purge.Inside(deleted, r) {
			n.store.CompactLog(r.Id)
		}
	}
}

// reclaim compacts the empty ranges of keyspaces. After a failure, the engine's own compactions remain.
func (n *Node) reclaim(ctx context.Context, emptied registration.KeyspaceIDs) {
	db, ok := n.engines.dataEngine.(interface {
		Reclaim(ctx context.Context, start, end []byte) error
	})
	if !ok {
		return
	}
	for _, run := range emptied {
		for _, mode := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := run.Range(mode)
			if err := db.Reclaim(ctx, start, end); err != nil && ctx.Err() == nil {
				n.logger.Warn("the space of a deleted keyspace is not freed yet: `shoal ctl store compact` frees it", zap.Error(err))
			}
		}
	}
}

// purge proposes deletions. After a failure, the next look finds the keys again.
func (n *Node) purge(ctx context.Context, deletions []purge.Deletion) {
	for some := range slices.Chunk(deletions, purgeWrites) {
		bounded, cancel := context.WithTimeout(ctx, purgePatience)
		var writing sync.WaitGroup
		for _, d := range some {
			writing.Go(func() {
				if n.server.Purge(bounded, d.Target, d.Writes) == nil {
					n.logger.Info("the keys of a deleted keyspace are deleted in a region", zap.Uint64("region-id", d.Target.RegionID))
				}
			})
		}
		writing.Wait()
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}
