package node

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage/ttlgc"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// layout returns the format in which this store keeps raw values.
func (n *Node) layout() kvrpcpb.APIVersion { return layoutOf(n.cfg.Storage.EnableTTL) }

func layoutOf(ttl bool) kvrpcpb.APIVersion {
	if ttl {
		return kvrpcpb.APIVersion_V1TTL
	}
	return kvrpcpb.APIVersion_V1
}

// checkTTLMode returns an error if the cluster's stores keep raw values in the other format, because this
// store would misread the replicas. It does not check a store that the scheduler already knows: that store is
// part of the cluster, and its directory determines its format. ID 0 means a new store.
func (n *Node) checkTTLMode(ctx context.Context, cp ControlPlane, id uint64) error {
	begun, err := cp.IsBootstrapped(ctx)
	if err != nil || !begun {
		return err
	}
	stores, err := cp.GetAllStores(ctx)
	if err != nil {
		return errors.Annotate(err, "cannot ask which stores there are")
	}
	if len(stores) == 0 || slices.ContainsFunc(stores, func(s *metapb.Store) bool { return s.Id == id }) {
		return nil
	}
	// One marked store is enough: a scheduler of the first release lets administrators remove the mark from
	// others.
	s := stores[max(0, slices.IndexFunc(stores, registration.MarkedTTL))]
	if theirs := registration.MarkedTTL(s); theirs != n.cfg.Storage.EnableTTL {
		return errors.Errorf("storage.enable-ttl is %t, but store %d at %s of this cluster was made with %t, "+
			"and all stores of a cluster have the same; set storage.enable-ttl = %t",
			!theirs, s.Id, s.Address, theirs, theirs)
	}
	return nil
}

// startReclaim starts the worker that deletes expired values, if its interval is configured.
func (n *Node) startReclaim(reg prometheus.Registerer) {
	interval := n.cfg.Storage.TTLCheckPollInterval.Duration
	if interval == 0 {
		return
	}
	worker := ttlgc.Start(ttlgc.Options{
		Storage: n.kv, Leading: n.leading, Wall: n.reclaimTime, Interval: interval, Logger: n.logger, Metrics: reg,
		Full: func(r *metapb.Region) bool { return n.keyspaces.restrictions.Table().Full(r.StartKey) },
		Layout: func() keyspace.Layout {
			if n.holding() == registration.KeyspaceData {
				return keyspace.V2
			}
			return n.layout()
		},
	})
	n.ttlWorker.Store(worker)
	n.workers.adopt(worker.Close)
}

// reclaimTime returns the time by which values must have expired to be deleted: the earlier of this store's
// and the scheduler's. A read that trusts a wrong clock hides values for a while, but a deletion is final.
// The scheduler's time alone is not enough either, because a restore can raise the timestamps.
func (n *Node) reclaimTime() time.Time {
	own, schedulers := n.wall(), n.scheduler.calendar.at(monotonic())
	if schedulers.Before(own) {
		return schedulers
	}
	return own
}

// copyTime returns the time by which values must have expired to be omitted from a backup, or from the first
// scan of a feed. An omission is as final as a deletion. But a backup counts each remaining TTL from this
// time, so it must be about right even if the scheduler has sent no timestamp.
func (n *Node) copyTime() time.Time {
	if !n.scheduler.calendar.known() {
		return n.wall()
	}
	return n.reclaimTime()
}

// schedulerCalendar continues the scheduler's last timestamp on the monotonic clock.
type schedulerCalendar struct {
	// origin is the scheduler's time, in milliseconds since 1970, at which the monotonic clock was 0.
	origin atomic.Int64
}

func (c *schedulerCalendar) hear(ts uint64, now time.Duration) {
	if ts != 0 {
		c.origin.Store(int64(keys.Physical(ts)) - now.Milliseconds())
	}
}

func (c *schedulerCalendar) known() bool { return c.origin.Load() != 0 }

// at returns the scheduler's time. Before the first timestamp that is in the 1970s, so nothing has expired.
func (c *schedulerCalendar) at(now time.Duration) time.Time {
	return time.UnixMilli(c.origin.Load()).Add(now)
}

// hintExpired tells that worker where a scan has met many expired values.
func (n *Node) hintExpired(r *metapb.Region, cf engine.CF, within engine.Range) {
	if worker := n.ttlWorker.Load(); worker != nil {
		worker.Hint(r, cf, within)
	}
}

// leading lists the regions that this store leads, ordered by id.
func (n *Node) leading() (led []*metapb.Region) {
	n.store.Views(func(_ uint64, v *machine.RegionView) bool {
		if v.IsLeader {
			led = append(led, v.Region)
		}
		return true
	})
	slices.SortFunc(led, func(a, b *metapb.Region) int { return cmp.Compare(a.Id, b.Id) })
	return led
}
