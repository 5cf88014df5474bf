package node

import (
	"context"
	stderrors "errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// This file has what a store and the scheduler tell each other in the registration and in store heartbeats.

// fromScheduler is what the scheduler has told the store.
type fromScheduler struct {
	cluster    atomic.Pointer[registration.Cluster] // the latest answer; nil before the registration
	answeredAt atomic.Int64                         // the time of that answer, as a machine.Instant
	clock      request.SchedulerClock
	calendar   schedulerCalendar
}

// self returns the store's description for the scheduler.
func (n *Node) self() *metapb.Store {
	s := &metapb.Store{
		Id: n.identity.StoreId, Address: n.Addr(), StatusAddress: n.StatusAddr(), PeerAddress: n.Addr(), Version: Version,
		GitHash: n.build,
	}
	for _, k := range slices.Sorted(maps.Keys(n.cfg.Server.Labels)) {
		s.Labels = append(s.Labels, &metapb.StoreLabel{Key: k, Value: n.cfg.Server.Labels[k]})
	}
	return registration.MarkTTL(s, n.cfg.Storage.EnableTTL)
}

// describe returns what the store reports about itself in addition to its metapb.Store.
func (n *Node) describe() registration.Store {
	self := registration.Store{Level: feature.Latest, Release: feature.Version, TTL: n.cfg.Storage.EnableTTL}
	limits := &n.config().Coprocessor
	self.RegionMaxSize, self.RegionMaxKeys = uint64(limits.RegionMaxSize), limits.RegionMaxKeys
	n.kind.describe(&self)
	n.identity.describe(&self)
	n.keyspaces.describe(&self)
	self.CannotErase = n.cannotErase()
	self.CatchingUp = n.catchUp.missing() != ""
	self.Encryption = n.engines.describeEncryption()
	self.SafePoint = n.safePoint.Load()
	self.Members, self.Refusals = n.identity.security.MemberNames(), n.grants.refusals.Recent(time.Now())
	self.CertificateEnds = n.identity.security.Expiry().Announced(time.Now())
	self.Safeguards = n.safeguards()
	self.Grants, _ = n.grants.fingerprint.Load().(string)
	if n.store != nil { // otherwise the store is still registering
		self.Differences = consistency.Recent(n.store.Differences(), time.Now())
		self.Feeds = n.feeds.Clients()
		if db, ok := n.engines.dataEngine.(interface{ DamagedBlob() string }); ok {
			self.DamagedBlob = db.DamagedBlob()
		}
	}
	return self
}

// hear handles the scheduler's answers to the registration and to each heartbeat of the store. The store's
// own goroutine sends the heartbeats, so n.store is set when their answers arrive. The registration happens
// earlier.
func (n *Node) hear(c *registration.Cluster) {
	n.saved.hear(c)
	n.hearSafePoint(c.TxnSafePoint, c.Held) // before the gc worker learns that it may delete versions
	n.scheduler.clock.Hear(c.Timestamp, monotonic())
	n.scheduler.calendar.hear(c.Timestamp, monotonic())
	n.scheduler.answeredAt.Store(int64(monotonic()))
	n.keyspaces.restrictions.Hear(c)
	n.hearAccess(c)
	n.stepKind(func(m *datakind.Machine) datakind.Effects { return m.Hear(c) })
	n.scheduler.cluster.Store(c)
	if n.store != nil {
		n.store.ClusterLevel(*c)
	}
}

// register registers the store, and this start of its directory, with the scheduler.
func (n *Node) register(ctx context.Context, self *metapb.Store) error {
	port := server.PortLimits(n.cfg.Server.MaxConnections, rpc.MaxMessage)
	err := n.identity.register(ctx, func() error { return n.cp.PutStore(ctx, self) }, n.listener, port)
	if err != nil {
		return err
	}
	return n.identity.starts.Accepted()
}

// atHeartbeats raises the directory's progress, and continues a change of the kind of data, at the interval
// of the store's heartbeats, until ctx ends.
func (n *Node) atHeartbeats(ctx context.Context) {
	tick := time.NewTicker(n.cfg.Raftstore.StoreHeartbeatEvery())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := n.identity.starts.RaiseProgress(); err != nil {
			n.engines.fault.report(err)
			return
		}
		n.checkKind()
		n.claimAgain(ctx)
	}
}

// reporting is the scheduler client that the raftstore uses.
type reporting struct {
	ControlPlane
	n *Node
}

// StoreHeartbeat implements raftstore.Scheduler. The store stops if another process has taken over its id.
func (r reporting) StoreHeartbeat(ctx context.Context, stats *pdpb.StoreStats) error {
	err := r.ControlPlane.StoreHeartbeat(ctx, stats)
	if err == nil {
		r.n.store.SchedulerAnswered()
	}
	var held *registration.HeldError
	if stderrors.As(err, &held) {
		r.n.server.Drain()
		r.n.store.Retire(err)
	}
	return err
}
