package raftstore

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/consistency"
)

// differences are the replicas on this store that differed from others since the store's start, the oldest
// first.
type differences struct {
	mu   sync.Mutex
	list []consistency.Difference
}

// maxDifferences limits the list. The log has all of them.
const maxDifferences = 200

// note records the outcome for a replica that differs, and reports whether it has added a difference or
// changed the outcome of an open one.
func (d *differences) note(store uint64, r *machine.ReportHealing, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := len(d.list) - 1; i >= 0; i-- {
		last := &d.list[i]
		if last.RegionID != r.RegionID || last.PeerID != r.PeerID || !last.Outcome.Open() {
			continue
		}
		if last.Outcome == consistency.Found && r.Outcome == consistency.Equal {
			d.list = slices.Delete(d.list, i, i+1) // the difference was not the fault of this replica
			return true
		}
		news := last.Outcome != r.Outcome
		last.Outcome, last.Changed = r.Outcome, now
		if r.Keys != nil {
			last.Keys = r.Keys
		}
		return news
	}
	if !r.Outcome.Open() {
		return false
	}
	if len(d.list) == maxDifferences {
		settled := slices.IndexFunc(d.list, func(d consistency.Difference) bool { return !d.Outcome.Open() })
		oldest := max(0, settled)
		d.list = slices.Delete(d.list, oldest, oldest+1)
	}
	d.list = append(d.list, consistency.Difference{
		RegionID: r.RegionID, StoreID: store, PeerID: r.PeerID, Found: now, Changed: now, Outcome: r.Outcome,
		Keys: r.Keys,
	})
	return true
}

// Differences returns the replicas on this store that differed from others since the store's start, the
// oldest first. An open difference whose replica is no longer on this store has the outcome Removed.
func (s *Store) Differences() []consistency.Difference {
	s.differences.mu.Lock()
	list := slices.Clone(s.differences.list)
	s.differences.mu.Unlock()
	for i := range list {
		if d := &list[i]; d.Outcome.Open() && !s.present(d.RegionID, d.PeerID) {
			d.Outcome = consistency.Removed
		}
	}
	return list
}

func (s *Store) reportDifference(d *machine.ReportDifference) {
	s.opts.Metrics.differences.Inc()
	s.opts.Logger.Error("a replica differs from its leader's: see `shoal ctl consistency-check --history`",
		zap.Uint64("region", d.RegionID),
		zap.Uint64("peer", d.PeerID), zap.Uint64("index", d.Check.Index), zap.Uint64("hash", d.Check.Hash),
		zap.Uint64("leader-hash", d.Check.LeaderHash))
}

func (s *Store) reportHealing(r *machine.ReportHealing) {
	if !s.differences.note(s.storeID, r, time.Now().UTC()) {
		return
	}
	s.opts.Metrics.healings.WithLabelValues(string(r.Outcome)).Inc()
	fields := []zap.Field{
		zap.Uint64("region", r.RegionID), zap.Uint64("peer", r.PeerID), zap.String("outcome", string(r.Outcome)),
	}
	if r.Keys != nil {
		fields = append(fields, zap.Stringer("start-key", userdata.Key(r.Keys.Start)),
			zap.Stringer("end-key", userdata.Key(r.Keys.End)),
			zap.Int("differing-parts", r.Keys.Differing), zap.Int("parts", r.Keys.Parts))
	}
	write := s.opts.Logger.Warn
	if r.Outcome == consistency.NoMajority || r.Outcome == consistency.Unrepaired ||
		r.Outcome == consistency.Overwritten {
		write = s.opts.Logger.Error
	}
	write("a replica that differs: "+string(r.Outcome), fields...)
	s.RequestHeartbeat() // the scheduler shows it in the cluster's health
}
