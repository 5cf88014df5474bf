package view

import (
	"slices"
	"time"

	"github.com/docker/go-units"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedule/operator"
)

// The HTTP API, ctl and the dashboard show stores, regions and operators in the forms of package api. The
// functions of this file are the only ones that create them.

// Stores returns the forms of the stores that satisfy a condition.
func Stores(m *machine.Term, now time.Time, want func(*cluster.Store, cluster.State) bool) []api.Store {
	drained, granted := StoresOf(m, api.EvictLeader), StoresOf(m, api.GrantLeader)
	forms := []api.Store{}
	for _, s := range m.Cluster.Stores() {
		if want(s, s.State(now)) {
			form := storeForm(s, m.Cluster.Tally(s.ID()), now)
			form.Status.Drained, form.Status.Granted = slices.Contains(drained, s.ID()), slices.Contains(granted, s.ID())
			forms = append(forms, form)
		}
	}
	return forms
}

func storeForm(s *cluster.Store, tally cluster.Tally, now time.Time) api.Store {
	leaderScore, regionScore := Scores(s, tally)
	meta := *s.Meta
	if meta.State == metapb.StoreState_Up {
		meta.NodeState = metapb.NodeState_Serving // a registered store serves at once, and is never in the state preparing
	}
	status := api.StoreStatus{
		Encryption: s.Self.Encryption,
		Capacity:   units.BytesSize(float64(s.Stats.Capacity)),
		Available:  units.BytesSize(float64(s.Stats.Available)),
		UsedSize:   units.BytesSize(float64(s.Stats.UsedSize)),
		StoreLeaders: api.StoreLeaders{
			LeaderCount: tally.Leaders, LeaderWeight: s.Tuning.LeaderWeight, LeaderScore: leaderScore,
			LeaderSize: Mebibytes(tally.LeaderSize),
		},
		StoreRegions: api.StoreRegions{
			RegionCount: tally.Regions, RegionWeight: s.Tuning.RegionWeight,
			RegionScore: regionScore,
			RegionSize:  Mebibytes(tally.RegionSize), LearnerCount: tally.Learners, PendingCount: tally.Pending,
		},
		StoreHealth: api.StoreHealth{
			SlowScore: s.Stats.SlowScore, SendingSnapshots: s.Stats.SendingSnapshots,
			ReceivingSnapshots: s.Stats.ReceivingSnapshots,
			ApplyingSnapshots:  s.Stats.ApplyingSnapshots, IsBusy: s.Stats.IsBusy, IsStuck: s.Self.Stuck && !s.Silent(now),
		},
	}
	if !s.LastHeartbeat.IsZero() {
		meta.LastHeartbeat = s.LastHeartbeat.UnixNano()
		start, last := time.Unix(int64(s.Stats.StartTime), 0).UTC(), s.LastHeartbeat.UTC()
		status.StartTime, status.LastHeartbeat = start.Format(time.RFC3339Nano), last.Format(time.RFC3339Nano)
		status.Uptime = s.Heard.Sub(s.Started).String()
	}
	named := api.StoreMeta{
		Store: meta, StateName: s.State(now).String(), Release: s.Release(), ReplacedBy: s.Self.ReplacedBy,
	}
	return api.Store{Store: named, Status: status}
}

// Region returns the form of a region in answers.
func Region(r *cluster.Region) api.Region {
	form := api.Region{
		ID: r.ID(), StartKey: r.Meta.StartKey, EndKey: r.Meta.EndKey,
		Epoch: api.Epoch{ConfVer: r.Meta.RegionEpoch.GetConfVer(), Version: r.Meta.RegionEpoch.GetVersion()},
		Peers: Peers(r.Meta.Peers), Pending: Peers(r.Pending),
		RegionLoad: api.RegionLoad{
			WrittenBytes: r.Load.BytesWritten, ReadBytes: r.Load.BytesRead,
			WrittenKeys: r.Load.KeysWritten, ReadKeys: r.Load.KeysRead,
			Size: Mebibytes(r.Load.Size), Keys: r.Load.Keys,
		},
	}
	if r.Leader != nil {
		leader := peerForm(r.Leader)
		form.Leader = &leader
	}
	for _, d := range r.Down {
		form.Down = append(form.Down, api.DownPeer{Peer: peerForm(d.Peer), Seconds: d.Seconds})
	}
	return form
}

// Peers returns the form of peers in answers.
func Peers(peers []*metapb.Peer) []api.Peer {
	var forms []api.Peer
	for _, p := range peers {
		forms = append(forms, peerForm(p))
	}
	return forms
}

func peerForm(p *metapb.Peer) api.Peer {
	return api.Peer{
		RoleName: p.GetRole().String(), IsLearner: p.GetRole() == metapb.PeerRole_Learner,
		ID: p.GetId(), StoreID: p.GetStoreId(), Role: p.GetRole(),
	}
}

// Operator returns the form of an operator in answers.
func Operator(rec operator.Record, at machine.Now) api.Operator {
	return api.Operator{
		Desc: rec.Desc, Brief: rec.Brief, RegionID: rec.Region, Epoch: api.Epoch{ConfVer: rec.ConfVer, Version: rec.Version},
		Kind: rec.Kind.String(), Priority: rec.Priority.String(),
		OperatorProgress: api.OperatorProgress{
			Status: rec.Status.String(), Why: rec.Why, Steps: rec.Steps, Current: rec.Current,
		},
		CreatedAt: at.WallTime(rec.Started), FinishedAt: at.WallTime(rec.Finished),
	}
}
