// Package recovery (internal) plans the recovery of regions that have permanently lost a majority of their
// voters: which replicas survive, which one becomes the only member, and which data may be lost. Stores
// report their replicas (Replicas), Make computes the plan, and stores execute its orders (Recover;
// op_recover.go in kv/raftstore/machine). Making a plan changes nothing. An order names the configuration of
// the region for which it was made. A store rejects it if the configuration has changed, so a plan may be
// applied again.
package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/region"
)

// Replica is a store's replica of one region.
type Replica struct {
	Store  uint64         `json:"store"`
	Peer   uint64         `json:"peer"`
	Region *metapb.Region `json:"region"`
	// LastTerm and LastIndex are those of the last log entry. Committed and Applied are the highest indexes that
	// are known to be committed and applied.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	Committed uint64 `json:"committed"`
	Applied   uint64 `json:"applied"`
	Leads     bool   `json:"leads"`
	// Damaged is the reason why the replica's data is not reliable; empty if it is sound.
	Damaged string `json:"damaged,omitempty"`
	// LacksLoad is true if the store has no tables for the ingest at the entry after Applied. The data up to
	// Applied is sound, and the replica applies nothing more.
	LacksLoad bool `json:"lacks_load,omitempty"`
}

// Order makes one peer the only member of its region.
type Order struct {
	Region uint64 `json:"region"`
	Store  uint64 `json:"store"`
	Peer   uint64 `json:"peer"`
	// Seen is the conf_ver that the region must have on the store; Next is the one that the store sets.
	Seen uint64 `json:"seen_conf_ver"`
	Next uint64 `json:"next_conf_ver"`
	// GiveUpLoads allows the store to skip ingests whose tables it lacks: no survivor has them.
	GiveUpLoads bool `json:"give_up_loads,omitempty"`
}

// Outcome is the outcome of an order; an empty Error means success.
type Outcome struct {
	Region uint64 `json:"region"`
	Error  string `json:"error,omitempty"`
}

// RegionPlan is the plan for one region.
type RegionPlan struct {
	Order
	Base      Replica   `json:"base"`
	Survivors []Replica `json:"survivors"`
	MayLose   string    `json:"may_lose"`
}

// Plan is the plan for a whole cluster.
type Plan struct {
	Lost    []uint64     `json:"lost_stores"`
	Regions []RegionPlan `json:"rescues"`
	// Hopeless are regions without a surviving replica: their data is lost.
	Hopeless []uint64 `json:"hopeless,omitempty"`
}

// jump is the distance by which an order raises the conf_ver above the newest known one. The lost stores
// cannot have changed the region that often without the survivors.
const jump = 1000

// Make returns a plan for the regions that cannot elect a leader without the lost stores, and for those that
// can apply nothing because all survivors lack the tables of the same ingest. replicas are the replicas of
// all other stores; known are the ids of all regions.
func Make(lost []uint64, replicas []Replica, known []uint64) Plan {
	plan := Plan{Lost: lost, Regions: []RegionPlan{}}
	byRegion := make(map[uint64][]Replica)
	for _, r := range replicas {
		// A peer that its own region does not list has applied its removal, and will be destroyed.
		if r.Region.GetRegionEpoch().GetConfVer() > 0 && region.FindPeer(r.Region, r.Peer) != nil {
			byRegion[r.Region.Id] = append(byRegion[r.Region.Id], r)
		}
	}
	ids := slices.Clone(known)
	for id := range byRegion { // order-free: sorted below
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		survivors := byRegion[id]
		if len(survivors) == 0 {
			plan.Hopeless = append(plan.Hopeless, id)
			continue
		}
		newest := slices.MaxFunc(survivors, func(a, b Replica) int {
			return cmp.Compare(a.Region.RegionEpoch.ConfVer, b.Region.RegionEpoch.ConfVer)
		}).Region
		if !canElect(newest, survivors) || !slices.ContainsFunc(survivors, func(s Replica) bool { return !s.LacksLoad }) {
			plan.Regions = append(plan.Regions, planRegion(newest, survivors))
		}
	}
	return plan
}

// canElect reports whether the survivors are a majority of the region's voters. In a joint configuration they
// need both majorities.
func canElect(r *metapb.Region, survivors []Replica) bool {
	for _, without := range [2]metapb.PeerRole{metapb.PeerRole_IncomingVoter, metapb.PeerRole_DemotingVoter} {
		voters, alive := 0, 0
		for _, p := range r.Peers {
			if p.Role == metapb.PeerRole_Learner || p.Role == without {
				continue
			}
			voters++
			if slices.ContainsFunc(survivors, func(s Replica) bool { return s.Peer == p.Id }) {
				alive++
			}
		}
		if alive <= voters/2 {
			return false
		}
	}
	return true
}

// planRegion returns the plan for one region.
func planRegion(newest *metapb.Region, survivors []Replica) RegionPlan {
	slices.SortFunc(survivors, func(a, b Replica) int { return cmp.Compare(a.Store, b.Store) })
	base := choose(survivors)
	return RegionPlan{
		Order: Order{
			Region: newest.Id, Store: base.Store, Peer: base.Peer, Seen: base.Region.RegionEpoch.ConfVer,
			Next: newest.RegionEpoch.ConfVer + jump, GiveUpLoads: base.LacksLoad,
		},
		Base: base, Survivors: survivors,
		MayLose: mayLose(base, survivors),
	}
}

// choose returns the survivor with the longest log, as an election would, because it has everything that any
// survivor has acknowledged. But a log does not replace data that cannot be read, or data that was ingested
// and is not in the log. So a sound replica is preferred. The exception: if the logs of all sound replicas
// end before the ingest whose tables another replica lacks, this other replica is chosen, because it has
// everything before the ingest.
func choose(survivors []Replica) Replica {
	var sound, lacking []Replica
	for _, s := range survivors {
		switch {
		case s.LacksLoad:
			lacking = append(lacking, s)
		case s.Damaged == "":
			sound = append(sound, s)
		}
	}
	switch {
	case len(sound)+len(lacking) == 0:
		return longest(survivors)
	case len(lacking) == 0:
		return longest(sound)
	case len(sound) > 0 && longest(sound).LastIndex > longest(lacking).Applied:
		return longest(sound)
	}
	return longest(lacking)
}

// longest returns the replica with the longest log. Among equal ones it returns the leader, if any: the
// leader's store rejects an order for another one.
func longest(replicas []Replica) Replica {
	return slices.MaxFunc(replicas, func(a, b Replica) int {
		return cmp.Or(compareLogs(a, b), cmp.Compare(leads(a), leads(b)), cmp.Compare(b.Store, a.Store))
	})
}

func compareLogs(a, b Replica) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

func leads(r Replica) int {
	if r.Leads {
		return 1
	}
	return 0
}

func mayLose(base Replica, survivors []Replica) string {
	text := fmt.Sprintf("writes that the lost stores acknowledged after entry %d of term %d", base.LastIndex,
		base.LastTerm)
	if base.LastIndex > base.Committed {
		text += fmt.Sprintf("; entries %d to %d become true, whether they were acknowledged or not", base.Committed+1,
			base.LastIndex)
	}
	switch {
	case base.LacksLoad:
		text += fmt.Sprintf("; all rows of the bulk load at entry %d: no survivor has its tables", base.Applied+1)
	case base.Damaged != "":
		text += fmt.Sprintf("; what cannot be read: no survivor is sound (%s)", base.Damaged)
	}
	if more := longest(survivors); compareLogs(more, base) > 0 {
		text += fmt.Sprintf("; writes up to entry %d of term %d, which only the damaged replica on store %d has",
			more.LastIndex, more.LastTerm, more.Store)
	}
	return text
}
