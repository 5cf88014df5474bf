package replica

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/prometheus/client_golang/prometheus"

	raftmachine "github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/raft"
)

// The events of Host.Observe come from what the raftstore reports anyway.

// roleLabels are the labels of the metric, by the kind of the event.
var roleLabels = map[EventKind]string{BecameFollower: "follower", BecameCandidate: "candidate", BecameLeader: "leader"}

func newRoleChanges(registry prometheus.Registerer) *prometheus.CounterVec {
	changes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "shoal_replica_role_changes_total", Help: "How often a replica on this host has taken a role.",
	}, []string{"role"})
	for _, role := range roleLabels { // order-free: each counter begins at 0
		changes.WithLabelValues(role)
	}
	registry.MustRegister(changes)
	return changes
}

// noteElection runs on the raft worker.
func (g *Group) noteElection(e *raftmachine.Election) {
	if e.Vote != nil {
		g.publishVote(e.Vote, e.Candidate.GetStoreId())
		return
	}
	role := BecameCandidate
	switch e.Role {
	case raft.StateFollower:
		role = BecameFollower
	case raft.StateLeader:
		role = BecameLeader
	}
	if role != g.role {
		g.role = role
		g.h.observers.roleChanges.WithLabelValues(roleLabels[role]).Inc()
		g.publish(Event{Kind: role, Term: e.Term}, 0)
	}
}

func (g *Group) publishVote(vote *raft.VoteReport, candidate uint64) {
	e := Event{Kind: VoteAsked, Term: vote.Term, PreVote: vote.PreVote}
	g.publish(e, candidate)
	e.Kind, e.Reason = VoteGranted, string(vote.Refusal)
	if vote.Refusal != "" {
		e.Kind = VoteRefused
	}
	g.publish(e, candidate)
}

// publishView publishes the differences between two views. old is nil for the first one.
func (g *Group) publishView(old, now *raftmachine.RegionView) {
	if old == nil {
		old = &raftmachine.RegionView{Region: now.Region}
	}
	if old.Leader.GetId() != now.Leader.GetId() {
		g.publish(Event{Kind: LeaderChanged, Term: now.Term}, now.Leader.GetStoreId())
	}
	before, after := hostsOf(old.Region), hostsOf(now.Region)
	if now.Gone { // the replica may not have applied its own removal
		after = slices.DeleteFunc(slices.Clone(before), func(host uint64) bool { return host == g.h.number })
	}
	if !old.Gone && len(before) > 0 && len(after) > 0 { // a replica without data knows no members
		g.publishMissing(Event{Kind: MemberAdded, Term: now.Term}, after, before)
		g.publishMissing(Event{Kind: MemberRemoved, Term: now.Term}, before, after)
	}
}

func hostsOf(r *metapb.Region) (hosts []uint64) {
	for _, p := range r.GetPeers() {
		hosts = append(hosts, p.StoreId)
	}
	return hosts
}

// publishDown publishes the differences between two reports of a leader. old is nil for the first one.
func (g *Group) publishDown(old, now *downReport, members *metapb.Region) {
	var before []uint64
	if old != nil && old.term == now.term {
		before = old.hosts
	}
	g.publishMissing(Event{Kind: MemberDown, Term: now.term}, now.hosts, before)
	remaining := slices.DeleteFunc(hostsOf(members), func(host uint64) bool { return !slices.Contains(before, host) })
	g.publishMissing(Event{Kind: MemberBack, Term: now.term}, remaining, now.hosts)
}

// publishMissing publishes an event for each of the hosts that is not among the others.
func (g *Group) publishMissing(e Event, hosts, others []uint64) {
	for _, host := range hosts {
		if !slices.Contains(others, host) {
			g.publish(e, host)
		}
	}
}
