package machine

import (
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/raft"
)

// Election is a step of a peer in an election, for observers. It causes no action.
type Election struct {
	RegionID uint64
	// Vote is set if the peer has answered a request of Candidate, which is nil if the peer does not know it.
	Vote      *raft.VoteReport
	Candidate *metapb.Peer
	// Without Vote, the peer now has this Role in this Term. The role may be the same as before.
	Role raft.StateType
	Term uint64
}

func (p *peer) noteVote(r *round, vote raft.VoteReport) {
	r.effects.Elections = append(r.effects.Elections, Election{
		RegionID: p.regionID, Vote: &vote, Candidate: p.members.find(p.region, vote.Candidate),
	})
}

func (m *RaftMachine) noteRole(p *peer, s *raft.SoftState) {
	if s != nil {
		p.slow.toSkip = 0 // the number was computed for the former role or leader
		m.leases.releaseFormerFollowers(p, s.RaftState)
		m.effects.Elections = append(m.effects.Elections, Election{RegionID: p.regionID, Role: s.RaftState, Term: p.term()})
	}
}
