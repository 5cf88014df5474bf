package raftstore

import (
	"context"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
)

// reporter sends the leaders' reports to the scheduler.
//
// A new leader does not know its region's size, and an estimate reads the disk. After the failure of a store,
// thousands of regions need one. So each step makes only one estimate, and other reports overtake the
// heartbeats that wait for theirs.
type reporter struct {
	s       *Store
	reports []machine.SchedulerCall
	// unsized has the last heartbeat of each region in line, or nil if a later one with a size was sent.
	unsized map[uint64]*machine.RegionHeartbeat
	line    []uint64
}

func newReporter(s *Store) *reporter {
	return &reporter{s: s, unsized: make(map[uint64]*machine.RegionHeartbeat)}
}

func (w *reporter) waiting() bool { return len(w.line) > 0 || w.s.reports.waiting() }

func (w *reporter) step() bool {
	w.reports = w.s.reports.take(w.reports)
	for _, one := range w.reports {
		switch call := one.(type) {
		case machine.RegionHeartbeat:
			w.handleHeartbeat(&call)
		case machine.AskSplit:
			w.s.requestSplit(call)
		case machine.ReportSplit:
			w.s.opts.Scheduler.ReportBatchSplit(call.Regions)
		default:
			panic(errors.Errorf("raftstore: the scheduler cannot be told a %T", one))
		}
	}
	if len(w.line) > 0 {
		r := w.unsized[w.line[0]]
		delete(w.unsized, w.line[0])
		if w.line = w.line[1:]; r != nil {
			w.send(r)
		}
	}
	return true
}

// handleHeartbeat replaces the region's waiting heartbeat, which must not reach the scheduler after this one.
func (w *reporter) handleHeartbeat(r *machine.RegionHeartbeat) {
	id := r.Region.Id
	_, inLine := w.unsized[id]
	if r.Known {
		if inLine {
			w.unsized[id] = nil
		}
		w.send(r)
		return
	}
	if !inLine {
		w.line = append(w.line, id)
	}
	w.unsized[id] = r
}

func (w *reporter) send(r *machine.RegionHeartbeat) {
	hb, metrics := w.s.heartbeat(r), w.s.opts.Metrics
	metrics.beats.WithLabelValues("region").Inc()
	metrics.orders.WithLabelValues("send").Inc()
	metrics.regionSize.Observe(float64(hb.ApproximateSize))
	w.s.opts.Scheduler.RegionHeartbeat(hb)
}

func (s *Store) heartbeat(r *machine.RegionHeartbeat) *pdpb.RegionHeartbeatRequest {
	hb := &pdpb.RegionHeartbeatRequest{Region: r.Region, Leader: r.Leader, Term: r.Term, PendingPeers: r.Pending}
	for _, d := range r.Down {
		hb.DownPeers = append(hb.DownPeers, &pdpb.PeerStats{
			Peer: d.Peer, DownSeconds: uint64((time.Duration(d.Ticks) * s.opts.Tick).Seconds()),
		})
	}
	hb.ApproximateSize, hb.ApproximateKeys = r.Size, r.Keys
	if !r.Known {
		s.estimate(r, hb)
	}
	if s.opts.Flow != nil {
		s.opts.Flow(hb)
	}
	return hb
}

// estimate adds the approximate size of a region that is not measured yet, so that the scheduler does not
// consider it empty.
func (s *Store) estimate(r *machine.RegionHeartbeat, hb *pdpb.RegionHeartbeatRequest) {
	size, count, err := s.opts.Disk.estimate(r.Region)
	if err != nil {
		return // the measurement finds the same error, and reports it
	}
	hb.ApproximateSize, hb.ApproximateKeys = size, count
	s.post(machine.Addressed{RegionID: r.Region.Id, Mail: machine.Estimated{
		RegionID: r.Region.Id, PeerID: r.Leader.Id, Version: r.Region.RegionEpoch.GetVersion(), Size: size, Keys: count,
	}})
}

// Answer carries out the scheduler's order for a region. If the region has changed since the report that the
// order answers, the order is rejected.
func (s *Store) Answer(resp *pdpb.RegionHeartbeatResponse) {
	a := &machine.AdminRequest{RegionID: resp.RegionId, Epoch: resp.RegionEpoch}
	a.Done = func(err error) {
		if err != nil {
			s.opts.Logger.Info("the scheduler's order was not carried out", zap.Uint64("region", resp.RegionId), zap.Error(err))
		}
	}
	order := ""
	switch {
	case resp.ChangePeer != nil:
		order, a.Op = "change_peer", changePeers(resp.ChangePeer)
	// An empty list asks the region to leave a joint configuration, which the group does by itself.
	case len(resp.ChangePeerV2.GetChanges()) > 0:
		order, a.Op = "change_peer", changePeers(resp.ChangePeerV2.Changes...)
	case resp.TransferLeader != nil:
		order, a.Op = "transfer_leader", machine.TransferLeader{To: resp.TransferLeader.Peer}
	case resp.SplitRegion != nil:
		// The policies SCAN and APPROXIMATE ask for a split in the middle, USEKEY for one at the given keys.
		order, a.Op = "split", machine.Split{Keys: resp.SplitRegion.Keys}
	case resp.Merge != nil:
		order, a.Op = "merge", machine.Merge{Target: resp.Merge.Target}
	default:
		return
	}
	s.opts.Metrics.orders.WithLabelValues(order).Inc()
	s.Admin(a)
}

func (s *Store) requestSplit(call machine.AskSplit) {
	mail, began := machine.SplitIDs{RegionID: call.Region.Id, Version: call.Region.RegionEpoch.Version}, time.Now()
	s.opts.Scheduler.AskBatchSplit(call.Region, call.Count, func(ids []*pdpb.SplitID, err error) {
		s.opts.Metrics.askedFor("ask_batch_split", began)
		if err != nil {
			s.opts.Logger.Info("the scheduler gave no ids for a split", zap.Uint64("region", mail.RegionID), zap.Error(err))
		}
		for _, id := range ids {
			mail.IDs = append(mail.IDs, machine.SplitID{RegionID: id.NewRegionId, PeerIDs: id.NewPeerIds})
		}
		s.post(machine.Addressed{RegionID: mail.RegionID, Mail: mail})
	})
}

func changePeers(wanted ...*pdpb.ChangePeer) machine.ChangePeers {
	var op machine.ChangePeers
	for _, w := range wanted {
		op.Changes = append(op.Changes, entry.PeerChange{Type: w.ChangeType, Peer: w.Peer})
	}
	return op
}

// fullSnapshotAge is the age at which a store with a full disk removes unused snapshots. Received ones take
// space, and those that are kept for sending retain deleted data.
const fullSnapshotAge = time.Minute

// sweepSnapshots removes received snapshots that were never installed, and snapshots that were kept for
// sending, when they are too old.
func (s *Store) sweepSnapshots() {
	age := s.settings.Load().SnapshotAge
	if age == 0 {
		return
	}
	if s.Full() {
		age = min(age, fullSnapshotAge)
	}
	if err := s.opts.Disk.Snapshots.Sweep(time.Now(), age); err != nil {
		s.opts.Logger.Warn("old snapshots", zap.Error(err))
	}
}

func (s *Store) runStoreHeartbeats(done <-chan struct{}) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-done
		cancel()
	}()
	defer cancel()
	interval := s.settings.Load().StoreHeartbeatInterval
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	start := uint32(time.Now().Unix())
	for {
		if next := s.settings.Load().StoreHeartbeatInterval; next != interval {
			interval = next
			ticker.Reset(interval)
		}
		s.sweepSnapshots()
		stats := s.storeStats(start)
		once, end := context.WithTimeout(ctx, 5*time.Second)
		began := time.Now()
		if err := s.opts.Scheduler.StoreHeartbeat(once, stats); err != nil && ctx.Err() == nil {
			s.opts.Logger.Warn("store heartbeat", zap.Error(err))
		}
		end()
		s.opts.Metrics.beats.WithLabelValues("store").Inc()
		s.opts.Metrics.askedFor("store_heartbeat", began)
		select {
		case <-ticker.C:
		case <-s.beat:
		case <-done:
			return
		}
	}
}

func (s *Store) storeStats(start uint32) *pdpb.StoreStats {
	stats := &pdpb.StoreStats{StoreId: s.storeID, StartTime: start}
	s.Views(func(id uint64, v *machine.RegionView) bool {
		stats.RegionCount++
		if v.Damaged {
			stats.DamagedRegionsId = append(stats.DamagedRegionsId, id)
		}
		return true
	})
	slices.Sort(stats.DamagedRegionsId)
	s.opts.Stats(stats)
	stats.IsBusy = stats.IsBusy || s.Stalled() || s.stuck.Load()
	stats.SlowScore = s.slow.next(s.writing.counts(s.opts.Clock()))
	stats.IsStopping = s.leaving.Load()
	return stats
}
