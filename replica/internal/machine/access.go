package machine

import (
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

// Store is the part of the raftstore that a replica uses; raftstore.Router implements it. Its answers may
// come on other goroutines, and also before the method returns.
type Store interface {
	View(regionID uint64) *machine.RegionView
	Propose(p *machine.Proposal)
	Read(r *machine.ReadRequest)
}

// Leads returns the group's view if this host leads the group, so that commands can be proposed here.
func Leads(s Store, group uint64) (*machine.RegionView, error) {
	v := s.View(group)
	if err := v.CheckPeer(group, 0, false); err != nil {
		return nil, err
	}
	if !v.IsLeader { // it probably wins an election
		return nil, &region.NotLeaderError{RegionID: group}
	}
	return v, nil
}

// Propose proposes commands in the term of their position (S13). now is the time of the entry. done receives
// the answer for Calls.Proposed.
func Propose(s Store, v *machine.RegionView, at Position, now int64, all []Command, done func(error),
) {
	s.Propose(&machine.Proposal{
		RegionID: v.Region.Id, PeerID: v.PeerID, Term: at.Term, Done: done,
		Part: part(v.Region.Id, at, v.Region.RegionEpoch, now, all),
	})
}

// Confirm calls done when this host's data have all commands that were acknowledged before, or with an error.
func Confirm(s Store, group uint64, done func(error)) {
	v := s.View(group)
	if err := v.CheckPeer(group, 0, true); err != nil {
		done(err)
		return
	}
	s.Read(&machine.ReadRequest{
		RegionID: group, PeerID: v.PeerID, Version: v.Region.RegionEpoch.GetVersion(), Replica: true,
		Grant: func(_ machine.ReadGrant, err error) { done(err) },
	})
}

// Leased returns a snapshot with all commands that were acknowledged before, or nil if this host has no
// lease. RegionView.StillHolds explains the order of the steps.
func Leased(s Store, group uint64, data engine.Engine, clock func() machine.Instant) engine.Snapshot {
	before := s.View(group)
	if before == nil || !before.HasLease(clock()) {
		return nil
	}
	snap := data.NewSnapshot()
	if !s.View(group).StillHolds(before, clock()) {
		_ = snap.Close() // nothing was read from it
		return nil
	}
	return snap
}
