package replica

import (
	"context"
	stderrors "errors"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/datadir"
	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine/apply"
	"github.com/shoal-kv/shoal/kv/raftstore/transport"
)

const (
	// clusterID is the same for all hosts, because their numbers are random and identify them everywhere.
	clusterID = 1
)

// A transfer of a snapshot fails after transferStall without progress. Config.Snapshots may hang for some
// groups only, so stuckTransfers of them may wait for it while those of other groups continue.
const (
	transferStall  = 30 * time.Second
	stuckTransfers = 128
)

// startStore starts the raftstore with all groups on the disk, and the transport of its messages.
func (h *Host) startStore() error {
	disk := &raftstore.Disk{RaftLog: h.raftLog, Data: h.data, Snapshots: h.snapshots}
	starts, err := datadir.Directory{RaftLog: h.raftLog, DataEngine: h.data}.BeginStart(rand.Uint64)
	if err == nil {
		err = starts.Accepted() // no scheduler keeps the numbers
	}
	if err != nil {
		return err
	}
	cfg := h.cfg.storeConfig()
	registry := h.registry()
	h.observers.roleChanges = newRoleChanges(registry)
	store, err := raftstore.Open(raftstore.Options{
		Machine: machineConfig(cfg, h.number), RaftWorkers: raftWorkers(), Limits: raftstore.NewLimits(&cfg.Raftstore.Queues),
		Tick: cfg.Raftstore.BaseTickInterval.Duration, StoreHeartbeatInterval: cfg.Raftstore.StoreHeartbeatEvery(),
		SnapshotAge: cfg.Raftstore.SnapGCTimeout.Duration, Stats: func(*pdpb.StoreStats) {},
		Disk: disk, Scheduler: reports{h: h}, Clock: h.clock, Logger: h.logger,
		Metrics:   raftstore.NewMetrics(registry),
		Transport: raftstore.TransportFunc(func(msgs []*raft_serverpb.RaftMessage) { h.transport.Send(msgs) }),
		Watch:     raftstore.Watch{Round: h.noteViews, Apply: h.noteApplied},
		Observed:  h.noteObserved,
	})
	if err != nil {
		return h.explain(err)
	}
	regions, err := disk.Regions()
	if err != nil {
		return err
	}
	h.transport, err = transport.New(transport.Options{
		StoreID: h.number, ClusterID: clusterID, Start: starts.Number(), Resolver: resolver{h},
		Dial: h.dial, Snapshots: h.snapshots, Handler: receiver{store.Router, h}, Logger: h.logger, Metrics: registry,
		Limits: transport.Limits{SnapshotStall: transferStall, SnapshotsStuck: stuckTransfers},
	})
	if err != nil {
		return err
	}
	h.store = store
	h.started.Store(true)
	for _, r := range regions {
		h.attach(r)
	}
	store.Start()
	return nil
}

// awaitFailure ends the host if its disk fails. It also disconnects the host, whose leaders would otherwise
// go on sending heartbeats, and keep the other members from electing one that works.
func (h *Host) awaitFailure() {
	select {
	case err := <-h.store.Fatal():
		h.end(errors.Annotate(h.explain(err), "this host has failed"))
		h.disconnectOnce.Do(h.disconnect)
	case <-h.ctx.Done():
	}
}

// explain replaces the raftstore's advice for a lost log, which names the commands of a Shoal cluster.
func (h *Host) explain(err error) error {
	var older *raftmachine.OlderCopyError
	if !stderrors.As(err, &older) {
		return err
	}
	name := "the folder raft-log"
	if h.cfg.Log != nil {
		name = "Config.Log"
	}
	return errors.Errorf("%s has lost writes, or is an older copy: log %d ends at entry %d, but this host has "+
		"acknowledged entry %d. Start the latest copy. If that is lost, start the host with an empty directory and "+
		"empty stores, and add it again with Group.Change", name, older.RegionID, older.Last, older.Acknowledged)
}

// machineConfig is the configuration of a store, for regions that never split.
func machineConfig(cfg *config.Config, number uint64) raftmachine.Config {
	m := raftstore.MachineConfig(cfg, number, rand.Uint64())
	m.ApplyDelay = 0 // so that Stale reads are nearly up to date
	m.Split = raftmachine.SplitLimits{}
	m.Bundles = false // liveness.go and followers.go inspect the heartbeats of each group
	m.HashTicks = 0   // each replica has its own snapshot
	return m
}

// raftWorkers returns the number of goroutines among which the groups are divided. One suffices for two
// processors, because the other goroutines have as much to do.
func raftWorkers() int { return min(raftstore.WorkersFor(runtime.GOMAXPROCS(0)), 4) }

// storeSettings are the settings that can change while the store runs.
func storeSettings(c *Config, number uint64) raftstore.Settings {
	cfg := c.storeConfig()
	s := raftstore.NewSettings(cfg)
	s.Machine = machineConfig(cfg, number).Settings
	return s
}

// noteViews runs on the raft workers, before they publish the views.
func (h *Host) noteViews(round *raftmachine.Effects) {
	if h.trace != nil {
		h.trace.note(round)
	}
	for i := range round.Elections {
		if g := h.groupOf(round.Elections[i].RegionID); g != nil {
			g.noteElection(&round.Elections[i])
		}
	}
	for _, v := range round.Views {
		if g, ok := h.regions.Load(v.Region.GetId()); ok {
			g.(*Group).noteView(v)
		}
	}
}

// noteApplied runs on the apply worker after each of its batches.
func (h *Host) noteApplied(tasks []apply.Work, effects *apply.Effects) {
	if effects.Install != nil {
		h.attach(effects.Install.Region)
	}
	for i := range tasks {
		if tasks[i].Create != nil {
			h.attach(tasks[i].Create)
		}
		if g, ok := h.regions.Load(tasks[i].RegionID); ok {
			g.(*Group).noteApplied(effects)
		}
	}
	if effects.Install == nil {
		return
	}
	if g := h.groupOf(effects.Install.Region.Id); g != nil {
		g.publish(Event{Kind: SnapshotInstalled, Index: g.trimmer.Latest()}, 0)
	}
}

// noteObserved runs on the apply worker, after noteApplied.
func (h *Host) noteObserved(reports []apply.Observed) {
	for i := range reports {
		if g := h.groupOf(reports[i].RegionID); g != nil {
			g.noteObserved(&reports[i])
		}
	}
}

// reports takes the place of a store's scheduler. The regions of a host never move or split by themselves.
type reports struct{ h *Host }

func (reports) StoreHeartbeat(context.Context, *pdpb.StoreStats) error          { return nil }
func (reports) AskBatchSplit(*metapb.Region, int, func([]*pdpb.SplitID, error)) {}
func (reports) ReportBatchSplit([]*metapb.Region)                               {}
