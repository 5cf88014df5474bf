package meta

import (
	"context"
	stderrors "errors"
	"os"
	"time"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/storage"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// etcd keeps every revision of a key until a compaction, and the space of compacted revisions in its file
// until a defragmentation. When the file reaches the quota, etcd raises its alarm NOSPACE and rejects all
// writes. Without writes there would be no timestamps. Therefore the quota applies only to the programs that
// use the client port as an etcd, and the scheduler itself has ownReserve more. The first alarm is this
// member's own (full), and etcd raises its alarm only when the reserve is used up too.
//
// Each member compacts and defragments by itself when its file is near the quota, and ends the alarm when
// there is room again. A defragmentation blocks a member's etcd for as long as it takes to copy the data in
// use. So the members do it one at a time, and a leader transfers its leadership before.
const (
	// DefaultQuota is the quota if none is configured.
	DefaultQuota = 8 << 30
	ownReserve   = 1 << 30

	lookAtSpaceEvery = 10 * time.Second
	// reclaimAgain is the pause after a compaction, because another one soon after it may find nothing.
	reclaimAgain = time.Minute
	reclaimBy    = 10 * time.Minute
	// lockTTL is the time after which another member may defragment if this one has ended in the meantime.
	lockTTL = 60 // seconds

	// A start defragments a file with at least this much unused space, if this is half of the file, and if the
	// data in use can be copied in a few seconds.
	startUnused, startInUse = 16 << 20, 256 << 20
	// copiedAtOnce is the amount of data that a leader defragments without transferring its leadership.
	copiedAtOnce = 16 << 20
)

// Space is the space that a member's etcd uses, and its quota, in bytes.
type Space struct {
	Size, InUse, Quota int64
	// Full is true while writes are rejected.
	Full bool
}

// near reports whether the file is near the quota.
func (s Space) near() bool { return s.Full || s.Size >= s.Quota/4*3 }

// hasRoom reports whether writes can be accepted again.
func (s Space) hasRoom() bool { return s.Size < s.Quota/16*15 }

// fragmented reports whether a defragmentation would free enough space.
func (s Space) fragmented() bool { return s.Size-s.InUse >= s.Size/8 }

func (s Space) fields() []zap.Field {
	return []zap.Field{zap.Int64("size", s.Size), zap.Int64("in-use", s.InUse), zap.Int64("quota", s.Quota)}
}

// Space returns the current use. During a defragmentation this is the use before it.
func (n *Member) Space() Space {
	if s := n.space.Load(); s != nil && n.defragmenting.Load() {
		return *s
	}
	be := n.etcd.Server.Backend()
	s := Space{
		Size: be.Size(), InUse: be.SizeInUse(), Quota: n.cfg.Quota,
		Full: n.quotaUsedUp.Load() || len(n.ownAlarms()) > 0,
	}
	n.space.Store(&s)
	return s
}

// ownAlarms returns etcd's alarms about the space of this member, and of former members.
func (n *Member) ownAlarms() (list []*etcdserverpb.AlarmMember) {
	for _, a := range n.etcd.Server.Alarms() {
		if a.Alarm == etcdserverpb.AlarmType_NOSPACE && (a.MemberID == n.self.ID || !n.isMember(a.MemberID)) {
			list = append(list, a)
		}
	}
	return list
}

// refuseWhenFull is the interceptor that rejects the writes of other programs when the quota is used up.
func (n *Member) refuseWhenFull(ctx context.Context, req any, _ *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any,
	error,
) {
	switch req.(type) {
	case *etcdserverpb.PutRequest, *etcdserverpb.TxnRequest, *etcdserverpb.LeaseGrantRequest:
		quota := storage.NewBackendQuota(zap.NewNop(), n.cfg.Quota, n.etcd.Server.Backend(), "clients")
		if quota.Cost(req) == 0 || (!n.quotaUsedUp.Load() && quota.Available(req)) {
			break
		}
		if n.quotaUsedUp.CompareAndSwap(false, true) {
			n.cfg.Logger.Error("etcd's quota is used up: the writes of other programs are refused until there is room again; "+
				"`shoal ctl health` shows what to do", n.Space().fields()...)
		}
		select {
		case n.refused <- struct{}{}:
		default:
		}
		return nil, rpctypes.ErrGRPCNoSpace
	}
	return serve(ctx, req)
}

// watchSpace reclaims space when the file is near the quota.
func (n *Member) watchSpace() {
	ctx := n.ctx
	tick := time.NewTicker(lookAtSpaceEvery)
	defer tick.Stop()
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.refused:
		case <-tick.C:
		}
		if now := n.cfg.Monotonic(); n.Space().near() && (last.IsZero() || now.Sub(last) > reclaimAgain) {
			last = now
			if err := n.reclaim(ctx, Space.fragmented); err != nil && ctx.Err() == nil {
				n.cfg.Logger.Warn("etcd's space is not reclaimed", zap.Error(err))
			}
		}
	}
}

// Defragment compacts etcd's history, defragments this member's file, and then ends the alarm if there is
// room.
func (n *Member) Defragment(ctx context.Context) error {
	return n.reclaim(ctx, func(Space) bool { return true })
}

func (n *Member) reclaim(ctx context.Context, worthwhile func(Space) bool) error {
	ctx, cancel := context.WithTimeout(ctx, reclaimBy)
	defer cancel()
	n.reclaiming.Lock()
	defer n.reclaiming.Unlock()
	_, err := n.client.Compact(ctx, n.etcd.Server.KV().Rev(), clientv3.WithCompactPhysical())
	if err != nil && !stderrors.Is(err, rpctypes.ErrCompacted) {
		return errors.Annotate(err, "compact etcd's history")
	}
	if worthwhile(n.Space()) {
		if err := n.defragment(ctx); err != nil {
			return err
		}
	}
	return n.endAlarm(ctx)
}

// defragment waits until no other member defragments, and defragments its file.
func (n *Member) defragment(ctx context.Context) error {
	unlock, err := n.lockDefragmentation(ctx)
	if err != nil {
		return errors.Annotate(err, "etcd is not defragmented: it is not this member's turn")
	}
	defer unlock()
	before := n.Space()
	if before.InUse > copiedAtOnce && n.leadsEtcd() {
		if err := n.etcd.Server.TryTransferLeadershipOnShutdown(); err != nil {
			n.cfg.Logger.Info("no other member leads during the defragmentation", zap.Error(err))
		}
	}
	n.defragmenting.Store(true)
	defer n.defragmenting.Store(false)
	began := time.Now()
	if err := n.etcd.Server.Defragment(); err != nil {
		return errors.Annotate(err, "defragment etcd")
	}
	n.cfg.Logger.Info("etcd is defragmented", zap.Int64("size-before", before.Size),
		zap.Duration("took", time.Since(began)))
	return nil
}

// lockDefragmentation makes the members defragment one at a time: if two of three did it at once, the group
// would have no majority. If etcd rejects all writes, the group does not work anyway, and no lock is
// necessary.
func (n *Member) lockDefragmentation(ctx context.Context) (end func(), err error) {
	session, err := concurrency.NewSession(n.client, concurrency.WithTTL(lockTTL), concurrency.WithContext(ctx))
	if err == nil {
		end = func() { _ = session.Close() } // if this fails, the lock expires after lockTTL
		if err = concurrency.NewMutex(session, n.key("defragment")).Lock(ctx); err == nil {
			return end, nil
		}
		end()
	}
	if stderrors.Is(err, rpctypes.ErrNoSpace) {
		n.cfg.Logger.Info("defragmenting without a turn, because etcd refuses all writes")
		return func() {}, nil
	}
	return nil, err
}

// endAlarm accepts writes again if there is room for them.
func (n *Member) endAlarm(ctx context.Context) error {
	s := n.Space()
	switch {
	case !s.Full:
		return nil
	case !s.hasRoom():
		n.cfg.Logger.Warn("etcd's quota is still used up, by what is stored and not by history", s.fields()...)
		return nil
	}
	for _, a := range n.ownAlarms() {
		if _, err := n.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(a)); err != nil {
			return errors.Annotate(err, "disarm etcd's alarm")
		}
	}
	n.quotaUsedUp.Store(false)
	n.cfg.Logger.Info("etcd has room again, and accepts all writes", s.fields()...)
	return nil
}

// defragmentFirst defragments the file before etcd starts, while no client waits for it.
func (n *Member) defragmentFirst() {
	file := databaseIn(n.cfg.DataDir)
	if info, err := os.Stat(file); err != nil || info.Size() < startUnused {
		return
	}
	be := backend.NewDefaultBackend(quiet(n.cfg.Logger, &n.closing), file)
	defer func() { _ = be.Close() }() // etcd opens it next, and reports what is wrong with it
	size, used := be.Size(), be.SizeInUse()
	if size-used < max(startUnused, size/2) || used > startInUse {
		return
	}
	began := time.Now()
	if err := be.Defrag(); err != nil {
		n.cfg.Logger.Warn("etcd is not defragmented at the start", zap.Error(err))
		return
	}
	n.cfg.Logger.Info("etcd was defragmented at the start", zap.Int64("size-before", size), zap.Int64("size", be.Size()),
		zap.Duration("took", time.Since(began)))
}
