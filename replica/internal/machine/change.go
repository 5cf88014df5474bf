package machine

import (
	"slices"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/proto/region"
)

// Leader is the host on which Change runs.
type Leader interface {
	// Leads returns the group's view, or an error if the host does not lead.
	Leads() (*machine.RegionView, error)
	// Confirm waits for the answer of the function Confirm.
	Confirm() error
	// Admin passes a request to the raftstore, and waits for its answer. err ends the change.
	Admin(r *machine.AdminRequest) (answer, err error)
	// AwaitData waits until each learner that is to vote has the group's data.
	AwaitData(v *machine.RegionView) error
	// Pause waits before another attempt. An error ends the change.
	Pause() error
}

var (
	// ErrConfigChanged is replica.ErrConfigChanged.
	ErrConfigChanged = errors.New("the members of the group have changed")
	errNoVoter       = errors.New("the change would leave the group without a voter")
)

// Change gives hosts their roles, step by step, and returns the version of the members. Unless expect is 0,
// the members must have this version at the beginning. Change sets it to 0 after the first step, because
// another leader may have to complete the change.
//
// A leader never takes its own vote away, because the group would then wait for an election. It makes the
// other changes until a voter exists that stays, and transfers the leadership. Then Change ends with the
// error of Leads.
func Change(at Leader, expect *uint64, wanted []Wanted) (config uint64, err error) {
	var refusal error
	for {
		v, err := at.Leads()
		if err != nil {
			return 0, err
		}
		config = v.Region.RegionEpoch.ConfVer
		if *expect != 0 && *expect != config {
			return config, ErrConfigChanged
		}
		if v.Ready && !region.IsJoint(v.Region) { // it has applied the changes of earlier leaders
			changed, complete := false, NextChange(v.Region, wanted) == nil
			if complete && isCurrent(at, config) {
				return config, nil
			}
			if !complete {
				if changed, refusal, err = step(at, v, wanted); err != nil {
					return 0, err
				}
			}
			if changed {
				*expect = 0
				continue
			}
		}
		if err := at.Pause(); err != nil {
			if refusal != nil { // such as too few members that answer
				return 0, errors.Annotate(refusal, "the members were not changed")
			}
			return 0, err
		}
	}
}

// isCurrent reports whether the members still have this version. A leader that was deposed does not know the
// later changes.
func isCurrent(at Leader, config uint64) bool {
	if at.Confirm() != nil {
		return false
	}
	v, err := at.Leads()
	return err == nil && v.Region.RegionEpoch.ConfVer == config
}

// HasData reports whether a new member, which has this view or none, can be promoted.
func HasData(v *machine.RegionView) bool {
	return v != nil && !v.Gone && v.Initialized && v.Leader != nil
}

// step makes the next change, or begins a transfer of the leadership. refusal is the reason why neither is
// possible now.
func step(at Leader, v *machine.RegionView, wanted []Wanted) (changed bool, refusal, err error) {
	r := v.Region
	stays := func(p *metapb.Peer) bool {
		i := slices.IndexFunc(wanted, func(w Wanted) bool { return w.Number == p.StoreId })
		return i < 0 && p.Role == metapb.PeerRole_Voter || i >= 0 && wanted[i].Role == Voter
	}
	votes := func(w Wanted) bool { return w.Role == Voter }
	if !slices.ContainsFunc(r.Peers, stays) && !slices.ContainsFunc(wanted, votes) {
		return false, nil, errNoVoter
	}
	if self := region.FindPeer(r, v.PeerID); self != nil && !stays(self) {
		for _, p := range r.Peers {
			if p.Role != metapb.PeerRole_Voter || !stays(p) {
				continue
			}
			transfer := &machine.AdminRequest{RegionID: r.Id, Op: machine.TransferLeader{To: p}}
			if refusal, err = at.Admin(transfer); refusal == nil || err != nil { // it refuses a voter that does not answer
				return false, nil, err
			}
		}
		wanted = slices.DeleteFunc(slices.Clone(wanted), func(w Wanted) bool { return w.Number == self.StoreId })
	}
	changes := NextChange(r, wanted)
	if changes == nil {
		return false, refusal, nil
	}
	if err := at.AwaitData(v); err != nil {
		return false, nil, err
	}
	refusal, err = at.Admin(&machine.AdminRequest{
		RegionID: r.Id, Epoch: r.RegionEpoch, Op: machine.ChangePeers{Changes: changes},
	})
	return refusal == nil && err == nil, refusal, err
}
