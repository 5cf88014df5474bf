package node

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/server"
	"github.com/shoal-kv/shoal/kv/storage/traffic"
	"github.com/shoal-kv/shoal/rpc"
)

// resolver gets the addresses of stores from the scheduler.
type resolver struct{ cp ControlPlane }

// Address implements transport.Resolver.
func (r resolver) Address(ctx context.Context, storeID uint64) (string, error) {
	s, err := r.cp.GetStore(ctx, storeID)
	if err != nil {
		return "", err
	}
	if s.PeerAddress != "" {
		return s.PeerAddress, nil
	}
	return s.Address, nil
}

// otherStore reports whether another store of the cluster serves at an address.
func (n *Node) otherStore(ctx context.Context, addr string) bool {
	stores, err := n.cp.GetAllStores(ctx)
	return err == nil && slices.ContainsFunc(stores, func(s *metapb.Store) bool {
		return s.Id != n.identity.StoreId && s.Address == addr
	})
}

// leader returns the leader of one of this store's regions, or nil if it is unknown.
func (n *Node) leader(regionID uint64) *metapb.Peer {
	if v := n.store.Router.View(regionID); v != nil {
		return v.Leader
	}
	return nil
}

// connect returns a new connection to another store.
func (n *Node) connect(ctx context.Context, storeID uint64) (*grpc.ClientConn, error) {
	addr, err := resolver{n.cp}.Address(ctx, storeID)
	if err != nil {
		return nil, err
	}
	return n.dial(addr)
}

// detector returns the address of the store that detects deadlocks for the cluster: the store that leads the
// region with the smallest keys. The address is empty if that is this store.
func (n *Node) detector(ctx context.Context) (string, error) {
	_, leader, err := n.cp.GetRegion(ctx, nil)
	switch {
	case err != nil:
		return "", err
	case leader.GetStoreId() == 0:
		return "", errors.New("the first region has no leader")
	case leader.StoreId == n.identity.StoreId:
		return "", nil
	}
	return resolver{n.cp}.Address(ctx, leader.StoreId)
}

// dial returns a new connection to another store at an address.
func (n *Node) dial(addr string) (*grpc.ClientConn, error) {
	return rpc.Dial(addr, n.identity.security)
}

// stats adds the disk's and the traffic's figures to a store heartbeat.
func (n *Node) stats(s *pdpb.StoreStats) {
	n.space.addStats(s)
	s.CpuUsages = []*pdpb.RecordPair{{Key: "all cores", Value: n.meters.cpu.Load().percent()}}
	f := n.traffic.TakeStore()
	s.BytesRead, s.KeysRead, s.BytesWritten, s.KeysWritten, s.Interval = f.Read.Bytes, f.Read.Keys, f.Written.Bytes,
		f.Written.Keys, interval(f)
}

// flow adds the read and written amounts to a region's heartbeat.
func (n *Node) flow(hb *pdpb.RegionHeartbeatRequest) {
	if f, ok := n.traffic.TakeRegion(hb.Region.Id); ok {
		hb.BytesRead, hb.KeysRead, hb.BytesWritten, hb.KeysWritten, hb.Interval = f.Read.Bytes, f.Read.Keys, f.Written.Bytes,
			f.Written.Keys, interval(f)
		hb.QueryStats = &pdpb.QueryStats{Get: f.Reads}
	}
}

// interval returns an interval in whole seconds that is never empty, because the scheduler treats an empty
// interval like a missing one.
func interval(f traffic.Flow) *pdpb.TimeInterval {
	until := uint64(f.Until.Unix())
	return &pdpb.TimeInterval{
		StartTimestamp: until - max(1, uint64(f.Until.Sub(f.Since).Round(time.Second).Seconds())),
		EndTimestamp:   until,
	}
}

// serverDependencies connects the server with the other parts of the store.
func (n *Node) serverDependencies(reg prometheus.Registerer, m *raftstore.Metrics) server.Dependencies {
	return server.Dependencies{
		ClusterID: n.identity.ClusterId, StoreID: n.identity.StoreId, Limits: serverLimits(n.cfg), Cores: n.cores,
		TTL: n.cfg.Storage.EnableTTL, Wall: n.wall, BackupWall: n.copyTime, OnExpired: n.hintExpired,
		Disk:     server.Disk{Readers: &n.engines.readers, Engine: n.engines.dataEngine},
		Registry: reg, Logger: n.logger, LogTime: m.LogTime,
		Access:     n.access(),
		Overloaded: n.memory.check,
		Serves:     n.serves, Reserved: n.kind.rejects.Load,
		Restrictions: &n.keyspaces.restrictions, KeyspaceName: n.keyspaceName,
		Timestamp: n.timestamp, Timestamps: n.timestamps(), MustVerify: n.mustVerify,
		SafePoint: n.safePoint.Load, NewSafePoint: func() bool { return n.safePoint.isNew(monotonic()) },
		Leader: n.leader, Connect: n.connect, Detector: n.detector, Dial: n.dial, Sweep: n.sweep,
		Raft: n.transport, Splitter: n.kv, Loader: n.kv, DestroyRange: n.destroyRange,
		Closed: n.closedOptions(), Feeds: n.feeds, FeedSource: feedSource{n.store.Router, n.kv},
	}
}

func serverLimits(cfg *config.Config) server.Limits {
	s := &cfg.Server
	return server.Limits{
		Limits: request.Limits{
			MaxKeySize: int(cfg.Storage.MaxKeySize), MaxEntrySize: int(cfg.Raftstore.RaftEntryMaxSize),
			MaxScanRows: s.MaxScanRows, MaxResponseSize: int(s.MaxResponseSize),
		},
		MaxStreamRequests: s.MaxStreamRequests, MaxStreamBytes: int(s.MaxStreamSize),
		CacheSize: int(cfg.TxnCache()), LocksInMemory: int(cfg.LocksInMemory()),
		DrainTimeout: s.GracefulShutdownTimeout.Duration,
	}
}

func (n *Node) limits() raftstore.Limits {
	l := raftstore.NewLimits(&n.cfg.Raftstore.Queues)
	l.SnapshotBytesPerSec = int64(n.cfg.Server.SnapIOMaxBytesPerSec)
	return l
}

func transportLimits(cfg *config.Config) transport.Limits {
	q := &cfg.Raftstore.Queues
	return transport.Limits{
		QueueMessages: q.TransportMessages, QueueBytes: int(q.TransportSize),
		SnapshotBytesPerSec: int64(cfg.Server.SnapIOMaxBytesPerSec),
		SnapshotSends:       cfg.Server.ConcurrentSendSnaps, SnapshotReceives: cfg.Server.ConcurrentRecvSnaps,
	}
}
