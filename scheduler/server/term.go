package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/meta"
	"github.com/shoal-kv/shoal/scheduler/metrics"
)

// term holds a leader's whole state. It serializes the calls to the machine, and makes durable what the
// machine returns for saving. It is created when the leadership is won, dropped when it is lost, and never
// reused.
type term struct {
	clusterID  uint64
	log        *zap.Logger
	clocks     Clocks
	security   rpc.Security
	metrics    *metrics.Metrics
	refusals   *access.Refusals
	leadership *meta.Leadership
	store      *meta.Store

	// sequencer guards the machine except its timestamps, which have their own sequencer.
	sequencer  sequencer
	machine    *machine.Term
	timestamps timestamps
	// routes lets clients' look-ups read the cluster without the sequencer's lock (cluster/routes.go). Its
	// holder must not acquire that lock.
	routes sync.RWMutex

	regions  *regionSaver
	recovery storeRecovery
	streams  *streams
	health   health
	rules    atomic.Pointer[cachedRules]
	running  sync.WaitGroup
	// standbyHeader is nil unless the cluster is a standby (standby.go).
	standbyHeader atomic.Pointer[pdpb.ResponseHeader]
}

// newTerm loads the durable data and starts the term's goroutines. They end when the leadership is lost.
func newTerm(ctx context.Context, s *Server, leadership *meta.Leadership) (*term, error) {
	t := &term{
		clusterID: s.ClusterID(), log: s.log, clocks: s.cfg.Clocks, security: s.security, metrics: s.metrics,
		leadership: leadership, store: leadership.Store(),
		streams: newStreams(), refusals: &s.refusals,
	}
	t.sequencer = sequencer{t: t, waited: t.metrics.Waits("picture")}
	t.timestamps.desk = sequencer{
		t: t, saved: t.metrics.SavedBound,
		waited: t.metrics.Waits("timestamps"),
	}
	if err := t.store.Unlock(ctx); err != nil {
		return nil, err
	}
	err := t.load(ctx, len(s.cfg.Recover) > 0, machine.Config{
		ClusterID: t.clusterID, Name: s.cfg.Name, Replicas: s.cfg.MaxReplicas, TimestampWindow: s.cfg.TSOSaveInterval,
		Schedule: s.cfg.Schedule, Seed: uint64(s.cfg.Clocks.Wall().UnixNano()),
		Forced: s.node.Load().Forced(), GC: s.cfg.Collecting,
	})
	if err == nil {
		err = s.node.Load().ForcedDone()
	}
	if err == nil {
		err = t.beginEncryption(ctx, len(s.node.Load().Members()) == 1)
	}
	if err != nil {
		return nil, err
	}
	t.regions, t.recovery.t = newRegionSaver(t), t
	t.running.Go(func() { t.regions.run(leadership.Lost()) })
	t.running.Go(func() { t.schedule(leadership.Lost()) })
	t.running.Go(func() { t.runGC(ctx, leadership.Lost()) })
	t.running.Go(func() { t.watchMembers(ctx, s.askMembers, leadership.Lost()) })
	t.running.Go(func() { t.keepEncrypted(ctx, s.askMembers, leadership.Lost()) })
	t.running.Go(func() { t.keepAhead(s.cfg.TSOSaveInterval/machine.RenewalsPerWindow, leadership.Lost()) })
	return t, nil
}

// recoverySkip is more than a recovery moves timestamps ahead. A larger distance has another cause.
const recoverySkip = 2 * time.Minute

func (t *term) load(ctx context.Context, recovered bool, cfg machine.Config) error {
	l := machine.NewLoader(cfg, t.clocks.Monotonic())
	for _, prefix := range l.Prefixes() {
		if err := t.store.Scan(ctx, prefix, l.Take); err != nil {
			return err
		}
	}
	if err := t.checkOldStores(ctx, l.OldStores()); err != nil {
		return err
	}
	at := t.now()
	m, save := l.Term(at)
	for _, err := range l.Outdated {
		t.log.Info("something saved is outdated", zap.Error(err))
	}
	switch ahead := m.Timestamps.Ahead(at.Wall); {
	case ahead <= 2*cfg.TimestampWindow:
	case (recovered || cfg.Forced) && ahead < recoverySkip:
		t.log.Info("the recovery skips the timestamps that the lost schedulers may have issued; no action is needed",
			zap.Duration("skipped", ahead))
	default:
		t.log.Warn("timestamps are ahead of the clock, as after a recovery of the schedulers or when the clock stepped back: they go on "+
			"at half the speed until it has caught up", zap.Duration("by", ahead))
	}
	err := t.timestamps.desk.change(func(machine.Now) (*machine.Save, error) { return save, nil })
	if err != nil {
		return errors.Annotate(err, "begin the term")
	}
	if saved := m.Schedule.Config().MaxReplicas; saved != cfg.Replicas {
		t.log.Info("replication.max-replicas of the configuration has no effect, because it was set for the cluster or "+
			"would remove replicas: change it with `shoal ctl config set max-replicas`",
			zap.Int("configured", cfg.Replicas), zap.Int("saved", saved))
	}
	m.Cluster.ShareRoutes(&t.routes)
	t.machine, t.timestamps.machine = m, m.Timestamps
	t.publishStandby()
	_, err = t.timestamp(1) // so that now has a timestamp from the beginning
	return err
}

// keepAhead saves the bounds of timestamps and ids before they are needed.
func (t *term) keepAhead(every time.Duration, lost <-chan struct{}) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-lost:
			return
		case <-tick.C:
		}
		if err := t.timestamps.desk.change(t.timestamps.machine.Renew); err != nil {
			return // every failed write ends the term
		}
		if err := t.sequencer.change(t.machine.RenewIDs); err != nil {
			return
		}
	}
}

// join waits for the term's goroutines after the leadership was lost.
func (t *term) join() { t.running.Wait() }

func (t *term) now() machine.Now {
	return machine.Now{
		Now: t.clocks.Monotonic(), LeaseEnd: t.leadership.End(), Wall: t.clocks.Wall(), Timestamp: t.timestamps.latest.Load(),
	}
}

// read gives f access to the view of the cluster. The caller may keep values from it, because they are
// immutable.
func read[T any](t *term, f func(*cluster.Cluster) T) T {
	t.sequencer.mu.RLock()
	defer t.sequencer.mu.RUnlock()
	return f(t.machine.Cluster)
}

// readRoutes is read for the methods that cluster.ShareRoutes names. It does not wait for the machine.
func readRoutes[T any](t *term, f func(*cluster.Cluster) T) T {
	t.routes.RLock()
	defer t.routes.RUnlock()
	return f(t.machine.Cluster)
}
