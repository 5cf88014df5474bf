package machine

import (
	"math"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
)

// The term keeps the cluster's fence, and the progress of a standby. Each change of the state begins a new
// epoch, so at most one process may write. docs/internals/standby.md has the design.

const fenceKey = "raft/fence"

// fence is the durable record, and what the term knows of its holder.
type fence struct {
	api.Fence
	// heard is the time of the holder's last report, or of the term's start. left is set if it has ended.
	heard time.Time
	left  bool
}

// Fence returns the durable record.
func (t *Term) Fence() api.Fence { return t.fence.Fence }

// FenceStatus returns the record with its ages.
func (t *Term) FenceStatus(at Now) api.FenceStatus {
	f, silence := &t.fence, at.Now.Sub(t.fence.heard)
	s := api.FenceStatus{Fence: f.Fence, SilentSeconds: silence.Seconds()}
	s.Vacant = f.left || silence > api.FenceVacantAfter
	if p := &f.Progress; f.State.Standby() && max(p.Applied, p.Target) > 0 {
		since := p.Applied
		if since == 0 {
			since = p.Target
		}
		s.LagSeconds = timestamp.Elapsed(since, at.Timestamp).Seconds()
	}
	for _, store := range t.Cluster.Stores() {
		if f.State != "" && store.Self.Fence != f.Epoch && t.needsConfirmation(store, at) {
			s.Unconfirmed = append(s.Unconfirmed, store.ID())
		}
	}
	return s
}

// needsConfirmation reports whether a store that has not confirmed the epoch may accept forbidden writes, or
// reject allowed ones.
//
// A silent store may be cut off only from the schedulers. If it knows no fence, it accepts all writes, so it
// counts until it is down. The stores of a loaded standby all know one, and a silent store's
// registration.FenceLease has ended.
func (t *Term) needsConfirmation(s *cluster.Store, at Now) bool {
	if !s.Silent(at.Now) {
		return true
	}
	f := &t.fence
	return f.State.Closed() && f.Progress.Applied == 0 && t.mayServeUnheard(s, at)
}

func (t *Term) mayServeUnheard(s *cluster.Store, at Now) bool {
	return s.MayComeBack() && !s.Replaced() && s.Silence(at.Now) <= time.Duration(t.settings.config.MaxStoreDownTime)
}

// toldFence returns the fence as stores receive it, or nil.
func (t *Term) toldFence() *registration.Fence {
	f := &t.fence
	if f.State == "" {
		return nil
	}
	return &registration.Fence{Epoch: f.Epoch, StandbyOf: f.Source.Cluster, Lifted: !f.State.Closed()}
}

// ChangeFence begins a new epoch. It returns nil if an earlier request has promoted the cluster or lifted the
// fence.
func (t *Term) ChangeFence(q api.ChangeFence, at Now) (*Save, error) {
	old := t.fence.Fence
	if q.To == old.State && !q.To.Closed() {
		return nil, nil
	}
	if err := t.checkFenceChange(&q, at); err != nil {
		return nil, err
	}
	next := api.Fence{State: q.To, Epoch: max(at.Timestamp, old.Epoch) + 1, Holder: q.Holder}
	if old.State.Standby() && q.To != api.Lifted {
		next.Source, next.Progress = old.Source, old.Progress
	}
	if q.To == api.Following {
		next.Source = q.Source
	}
	save := t.saveFence(next)
	if q.To != api.Promoted {
		return save, nil
	}
	origin := api.Origin{Cluster: next.Source.Cluster, AsOf: next.Progress.Applied, Since: at.Timestamp}
	restored, err := t.RecordRestore(api.Restored{Origin: origin}, at)
	if err != nil {
		return nil, err
	}
	_, released, err := t.DeleteBarrier(api.StandbyBarrier, at)
	return together(save, restored, released), err
}

func (t *Term) checkFenceChange(q *api.ChangeFence, at Now) error {
	old := t.FenceStatus(at)
	loaded := old.State.Standby() && old.Progress.Applied > 0
	switch {
	case len(q.Holder) > maxBackupName || len(q.Source.URL) > maxBackupName:
		return errors.Errorf("a holder and a URL have at most %d bytes", maxBackupName)
	case q.To == api.Following && (q.Source.Cluster == 0 || q.Source.Cluster == t.clusterID):
		return errors.New("a standby must follow another cluster")
	case q.To == api.Following && old.State.Standby():
		if q.Source.Cluster != old.Source.Cluster {
			return errors.Errorf("the standby follows cluster %d, not %d", old.Source.Cluster, q.Source.Cluster)
		}
		if !old.Vacant {
			return errors.Errorf("the process %s is at work", old.Holder)
		}
		return nil
	case q.To == api.Following && (old.State == "" || old.State == api.Lifted), q.To == api.Fenced && !old.State.Closed():
		return t.checkStoresHear(at)
	case q.To == api.Fenced && old.State == api.Fenced,
		q.To == api.Lifted && old.State.Closed() && !loaded,
		q.To == api.Promoting && loaded,
		q.To == api.Promoted && old.State == api.Promoting && q.Epoch == old.Epoch && !old.Progress.Unfinished():
		return nil
	case old.State.Standby():
		return errors.Errorf("the cluster is a standby of cluster %d (%s), and cannot become %q: `shoal ctl promote` ends a "+
			"standby that has loaded its backup", old.Source.Cluster, old.State, q.To)
	case q.To == api.Lifted:
		return errors.New("the cluster is not fenced")
	}
	return errors.Errorf("the cluster is no standby, and cannot become %.20q", q.To)
}

// checkStoresHear returns an error if a store could not confirm a first fence.
func (t *Term) checkStoresHear(at Now) error {
	if !feature.Fence.On(t.ClusterLevel()) {
		return errors.New("a process of an earlier release would ignore the fence: run `shoal ctl upgrade finish` first")
	}
	for _, s := range t.Cluster.Stores() {
		if s.Silent(at.Now) && t.mayServeUnheard(s, at) {
			return errors.Errorf("store %d at %s does not report, and may still accept writes: start it, or if it is lost, "+
				"run `shoal ctl store delete %[1]d --force`", s.ID(), s.Meta.Address)
		}
	}
	return nil
}

// ReportFence records a report of the holder. The barrier moves atomically with Progress.ReadAt, so that a
// round can always be reverted.
func (t *Term) ReportFence(r api.FenceReport, at Now) (*Save, error) {
	f := &t.fence
	if r.Epoch != f.Epoch || !f.State.Closed() {
		return nil, errors.Errorf("another process has changed the fence, which is %q now", f.State)
	}
	f.heard, f.left = at.Now, f.left || r.Leaves
	if r.Progress == nil || r.Progress.Sequence <= f.Progress.Sequence || !f.State.Standby() {
		return nil, nil
	}
	next := f.Fence
	next.Progress = *r.Progress
	p := &next.Progress
	p.Error = strings.ToValidUTF8(p.Error[:min(len(p.Error), maxBackupError)], "")
	if p.ReadAt == f.Progress.ReadAt {
		return t.saveFence(next), nil
	}
	held, err := t.SetBarrier(api.StandbyBarrier, math.MaxInt64, p.ReadAt, at)
	if err != nil {
		return nil, err
	}
	return together(t.saveFence(next), held), nil
}

func (t *Term) saveFence(next api.Fence) *Save {
	return &Save{Ops: []Op{{fenceKey, mustJSON(next)}}, take: func(now time.Time) {
		t.fence = fence{Fence: next, heard: now}
		t.planSweeps(now)
	}}
}

// together returns one Save with the changes of several. They may be nil, and must have different keys.
func together(saves ...*Save) *Save {
	all := &Save{take: func(now time.Time) {
		for _, s := range saves {
			if s != nil {
				s.Done(now)
			}
		}
	}}
	for _, s := range saves {
		if s != nil {
			all.Ops = append(all.Ops, s.Ops...)
		}
	}
	return all
}

// doubtProgress is for durable data that may be old. A standby may then have later rounds than its record
// shows, so it must revert to Progress.ReadAt before it continues.
func (l *Loader) doubtProgress() []Op {
	if !l.fence.State.Standby() || l.fence.Progress.Applied == 0 {
		return nil
	}
	l.fence.Progress.Target = math.MaxUint64
	return []Op{{fenceKey, mustJSON(l.fence)}}
}

// recoveredFence restores the fence from what a store has recorded. No store knows the progress of a standby,
// so it can be neither read nor promoted.
func recoveredFence(heard *registration.Fence) []Op {
	if heard == nil || heard.Lifted {
		return nil
	}
	f := api.Fence{State: api.Fenced, Epoch: heard.Epoch}
	if heard.StandbyOf != 0 {
		f.State, f.Source.Cluster = api.Following, heard.StandbyOf
	}
	return []Op{{fenceKey, mustJSON(f)}}
}
