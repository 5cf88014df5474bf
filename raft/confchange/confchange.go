// Package confchange (internal) computes the members of a group (Config), and the Config that results from a
// committed change.
//
// A change of one node is simple: every majority before it overlaps every majority after it. A change of
// several nodes uses joint consensus. It enters a configuration in which the old and the new majority must
// both agree, and a second change, which names no node, leaves that configuration. In between, no other
// change is legal. The first change determines whether the group leaves automatically (AutoLeave), or when
// the owner proposes it. The form of a ConfChangeV2 determines what it does, so an owner that stores the
// roles of peers itself can determine it too:
//
//	no changes, transition Auto      leave
//	one change, transition Auto      simple
//	any other                        enter; leave automatically unless the transition is Explicit
//
// Apply receives every committed change, even one that should not have been proposed, because the check
// before a proposal can only estimate what is pending. An illegal change therefore returns an error, has no
// effect and never panics (R3).
package confchange

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
)

// Errors that reject an illegal change.
var (
	// ErrUnknownType rejects a change of an unknown type.
	ErrUnknownType = errors.New("confchange: the type of the change is unknown")
	// ErrNoNode rejects a change that names no node.
	ErrNoNode = errors.New("confchange: the change names no node")
	// ErrRepeatedNode rejects a change that names a node twice.
	ErrRepeatedNode = errors.New("confchange: the change names a node twice")
	// ErrLastVoter rejects a change that would leave no voter.
	ErrLastVoter = errors.New("confchange: the last voter cannot be removed")
	// ErrJoint rejects any change but one that leaves the joint configuration.
	ErrJoint = errors.New("confchange: the configuration is joint and must be left before the next change")
	// ErrNotJoint rejects a change that leaves a joint configuration if there is none.
	ErrNotJoint = errors.New("confchange: the configuration is not joint and cannot be left")
)

// FromV1 converts a ConfChange to the simple change that it describes.
func FromV1(cc eraftpb.ConfChange) eraftpb.ConfChangeV2 {
	return eraftpb.ConfChangeV2{
		Changes: []*eraftpb.ConfChangeSingle{{ChangeType: cc.ChangeType, NodeId: cc.NodeId}},
		Context: cc.Context,
	}
}

// Leaves reports whether a change leaves a joint configuration.
func Leaves(cc eraftpb.ConfChangeV2) bool {
	return len(cc.Changes) == 0 && cc.Transition == eraftpb.ConfChangeTransition_Auto
}

// Enters reports whether a change enters a joint configuration, and whether the group leaves that
// configuration automatically.
func Enters(cc eraftpb.ConfChangeV2) (autoLeave, enters bool) {
	enters = len(cc.Changes) > 1 || cc.Transition != eraftpb.ConfChangeTransition_Auto
	return enters && cc.Transition != eraftpb.ConfChangeTransition_Explicit, enters
}

// Apply returns the configuration after a change. A change to the role that a node already has is legal and
// has no effect. On error, Apply returns the configuration unchanged.
func Apply(c Config, cc eraftpb.ConfChangeV2) (Config, error) {
	autoLeave, enters := Enters(cc)
	switch {
	case Leaves(cc) && !c.Joint():
		return c, ErrNotJoint
	case Leaves(cc):
		return c.Settled(), nil
	case c.Joint():
		return c, ErrJoint
	}
	after := c
	if enters {
		if len(c.Voters[0]) == 0 {
			return c, ErrLastVoter
		}
		after.Voters[1], after.AutoLeave = c.Voters[0], autoLeave
	}
	if err := after.change(cc.Changes); err != nil {
		return c, err
	}
	return after, nil
}

// change applies the changes one after the other.
func (c *Config) change(changes []*eraftpb.ConfChangeSingle) error {
	var seen Set
	for _, one := range changes {
		switch {
		case one.GetNodeId() == 0:
			return ErrNoNode
		case seen.Contains(one.NodeId):
			return ErrRepeatedNode
		}
		seen = seen.With(one.NodeId)
		switch one.ChangeType {
		case eraftpb.ConfChangeType_AddNode:
			c.makeVoter(one.NodeId)
		case eraftpb.ConfChangeType_AddLearnerNode:
			c.makeLearner(one.NodeId)
		case eraftpb.ConfChangeType_RemoveNode:
			c.remove(one.NodeId)
		default:
			return ErrUnknownType
		}
	}
	switch {
	case len(seen) == 0:
		return ErrNoNode
	case len(c.Voters[0]) == 0:
		return ErrLastVoter
	}
	return nil
}

func (c *Config) makeVoter(id uint64) {
	c.remove(id)
	c.Voters[0] = c.Voters[0].With(id)
}

// makeLearner makes a node a learner. An outgoing voter becomes one only when the group leaves the joint
// configuration.
func (c *Config) makeLearner(id uint64) {
	c.remove(id)
	if c.Voters[1].Contains(id) {
		c.LearnersNext = c.LearnersNext.With(id)
	} else {
		c.Learners = c.Learners.With(id)
	}
}

// remove removes a node from all sets but the outgoing voters.
func (c *Config) remove(id uint64) {
	c.Voters[0] = c.Voters[0].Without(id)
	c.Learners = c.Learners.Without(id)
	c.LearnersNext = c.LearnersNext.Without(id)
}
