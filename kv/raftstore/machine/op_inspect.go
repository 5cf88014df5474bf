package machine

import "slices"

// PeerReport is a peer's state for administrators.
type PeerReport struct {
	// Role is the peer's state in raft. Silent has the ticks since each other member's last message, by ID.
	Role   string            `json:"role"`
	Silent map[uint64]uint64 `json:"silent_ticks,omitempty"`
	Log    LogStatus         `json:"log"`
	// Followers is a leader's view of the other members, sorted by ID.
	Followers []FollowerReport `json:"followers,omitempty"`
	Snapshot  SnapshotReport   `json:"snapshot"`
	Check     HashCheck        `json:"consistency"`
	// Damaged is the reason why the peer's data cannot be trusted, or empty if it is not damaged.
	Damaged string `json:"damaged,omitempty"`
	// Stuck is true if the peer lacks data that its log needs, and therefore applies nothing more.
	Stuck bool `json:"stuck,omitempty"`
	// MergeInto is the region into which this region is being merged, or 0. The peer serves no requests until
	// the merge ends or is rolled back.
	MergeInto uint64 `json:"merge_into,omitempty"`
}

// FollowerReport is a leader's view of one member.
type FollowerReport struct {
	PeerID uint64 `json:"peer_id"`
	// State is probe, replicate or snapshot. Match is the last entry that the member is known to have, and
	// Lag the number of entries that it lacks.
	State string `json:"state"`
	Match uint64 `json:"match"`
	Lag   uint64 `json:"lag"`
	// Snapshot is the index of the snapshot that is being sent, or 0.
	Snapshot uint64 `json:"snapshot,omitempty"`
	// SilentTicks is the time since the member's last message.
	SilentTicks uint64 `json:"silent_ticks"`
}

// SnapshotReport is the state of a peer's snapshots.
type SnapshotReport struct {
	Building   bool   `json:"building,omitempty"`
	Built      uint64 `json:"built,omitempty"`
	Installing uint64 `json:"installing,omitempty"`
}

// handleInspect answers at once with the current state. So it can also report on a peer that is stuck.
func (m *RaftMachine) handleInspect(q Inspect) {
	var report *PeerReport
	if p := m.peers.find(q.RegionID); p != nil && !p.ending {
		report = m.inspect(p)
	}
	m.effects.Reply = append(m.effects.Reply, Reply{Done: func(error) { q.Tell(report) }})
}

func (m *RaftMachine) inspect(p *peer) *PeerReport {
	r := &PeerReport{Log: p.logStatus(), Check: p.check, Damaged: p.damage.reason, Stuck: p.damage.stuck}
	r.Role, r.Silent = p.node.Raft.State.String(), make(map[uint64]uint64)
	for _, q := range p.region.Peers {
		if q.Id != p.id {
			r.Silent[q.Id] = p.members.silence(q.Id, 0, p.ticks)
		}
	}
	if p.merge.frozen() {
		r.MergeInto = p.merge.state.Target.GetId()
	}
	r.Snapshot.Building = p.snap.building
	if p.log.snapshot != nil {
		r.Snapshot.Built = p.log.snapshot.Metadata.Index
	}
	if p.snap.installing {
		r.Snapshot.Installing = p.snap.at.Index
	}
	if !p.isLeader() {
		return r
	}
	for id, pr := range p.node.GetProgress() { // order-free: sorted below
		if id == p.id {
			continue
		}
		r.Followers = append(r.Followers, FollowerReport{
			PeerID: id, State: pr.State.String(), Match: pr.Match, Lag: r.Log.Last - min(r.Log.Last, pr.Match),
			Snapshot:    pr.PendingSnapshot,
			SilentTicks: p.members.silence(id, p.leading.leadsSince, p.ticks),
		})
	}
	slices.SortFunc(r.Followers, func(a, b FollowerReport) int { return int(a.PeerID) - int(b.PeerID) })
	return r
}

func (p *peer) logStatus() LogStatus {
	log := p.node.Raft.RaftLog
	return LogStatus{
		p.log.truncated.Index, p.applied.Index, log.Committed(), log.Stabled(), log.LastIndex(),
		p.log.last.Term, p.log.bytes.size(),
	}
}
