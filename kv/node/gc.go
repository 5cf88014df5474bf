package node

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/storage/versiongc"
	"github.com/shoal-kv/shoal/kv/txn"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

// txnSafePoint is the timestamp below which this store rejects transactions. It is also on the store's own
// disk, because schedulers that continue with old data may name a lower one.
type txnSafePoint struct {
	mu sync.Mutex // held while it is raised
	atomic.Uint64
	raised atomic.Int64 // when this store learned of it, as monotonic time, or 0
	// held belongs to the safe point. It changes first, on disk too, so oldestHeld never decreases.
	held atomic.Pointer[registration.Held]
}

// oldestHeld returns the oldest timestamp from which this store serves a consumer's feed in a keyspace.
func (p *txnSafePoint) oldestHeld(in keyspace.Space) uint64 {
	point := p.Load()
	return p.held.Load().Oldest(in, point)
}

// loadSafePoint reads the txn safe point and the holds of consumers from the directory.
func (n *Node) loadSafePoint() error {
	point, err := n.engines.directory().SafePoint()
	if err != nil {
		return err
	}
	held, err := n.engines.directory().Held()
	n.safePoint.held.Store(&held)
	n.safePoint.Store(point)
	return err
}

// clientsHear is the time after which clients know a new safe point. They ask for it every 10 seconds.
const clientsHear = 12 * time.Second

// isNew reports whether, at the time now, clients may not know the safe point yet.
func (p *txnSafePoint) isNew(now time.Duration) bool {
	raised := time.Duration(p.raised.Load())
	return raised > 0 && now < raised+clientsHear
}

// hearSafePoint durably raises the txn safe point. It never lowers it, because the scheduler's answers may
// arrive late.
func (n *Node) hearSafePoint(to uint64, held registration.Held) {
	n.safePoint.mu.Lock()
	defer n.safePoint.mu.Unlock()
	if to <= n.safePoint.Load() {
		return
	}
	before := *n.safePoint.held.Load()
	if held = held.After(before, n.safePoint.Load()); !maps.Equal(held, before) {
		if err := n.engines.directory().SetHeld(held); err != nil {
			n.engines.fault.report(err)
			return
		}
		n.safePoint.held.Store(&held)
	}
	if err := n.engines.directory().SetSafePoint(to); err != nil {
		n.engines.fault.report(err)
		return
	}
	n.safePoint.raised.Store(int64(monotonic()))
	n.safePoint.Store(to)
}

// mustVerify reports whether the scheduler must be asked about a client's timestamp.
func (n *Node) mustVerify(ts uint64) bool { return n.scheduler.clock.MustVerify(ts, monotonic) }

func monotonic() time.Duration { return time.Duration(raftstore.Boottime()) }

// timestamp gets a new timestamp from the scheduler.
func (n *Node) timestamp(ctx context.Context) (uint64, error) {
	ts, err := n.cp.GetTimestamp(ctx)
	if err == nil {
		n.scheduler.clock.Hear(ts, monotonic())
		n.store.SchedulerAnswered()
	}
	return ts, err
}

// timestamps returns the function that gets consecutive timestamps, or nil if the ControlPlane has none. The
// scheduler's client has one, but the interface cannot gain a method.
func (n *Node) timestamps() func(ctx context.Context, count int) (last uint64, err error) {
	if cp, ok := n.cp.(interface {
		NextTimestamps(ctx context.Context, count int) (uint64, error)
	}); ok {
		return cp.NextTimestamps
	}
	return nil
}

// leads prepares the server for transactions in a region that this store begins to lead.
func (n *Node) leads(v *machine.RegionView) {
	if n.holding().HasTransactions() {
		n.server.Leads(v.Region.Id, v.Term, v.Region.RegionEpoch.GetVersion())
	}
}

// startGC starts the worker that deletes old versions.
func (n *Node) startGC(reg prometheus.Registerer) {
	saved, err := n.engines.directory().GCProgress()
	if err != nil {
		n.engines.fault.report(err)
	}
	worker := versiongc.Start(versiongc.Options{
		Cluster: n.scheduler.cluster.Load, Saved: saved,
		Save: func(progress []byte) {
			if err := n.engines.directory().SetGCProgress(progress); err != nil {
				n.engines.fault.report(err)
			}
		},
		Leading: n.leading, Collect: n.gcPage, Logger: n.logger, Metrics: reg,
	})
	n.workers.adopt(worker.Close)
}

func (n *Node) gcPage(ctx context.Context, r *metapb.Region, p versiongc.Pass, from []byte) (versiongc.Page, error) {
	resp := n.server.GC(ctx, &txn.GCPageRequest{
		Context:   &kvrpcpb.Context{RegionId: r.Id, RegionEpoch: r.RegionEpoch, StaleRead: p.DryRun},
		SafePoint: p.SafePoint, Collected: p.Collected, From: from, DryRun: p.DryRun,
	})
	switch {
	case resp.RegionError != nil:
		return versiongc.Page{}, errors.New(resp.RegionError.Message)
	case resp.Error != nil:
		return versiongc.Page{}, errors.New(resp.Error.String())
	}
	return versiongc.Page{Visited: resp.Visited, Deleted: resp.Deleted, Next: resp.Next, HasGarbage: resp.HasGarbage}, nil
}
