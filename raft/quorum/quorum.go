// Package quorum (internal) computes majorities: the highest number that a quorum of voters has acknowledged,
// and whether a candidate has won an election.
//
// A MajorityConfig is one set of voters. A JointConfig is a pair of sets whose majorities must both agree, as
// joint consensus requires. If its second set is empty, only the first one counts. The package does not know
// logs or messages. It reads one number for each voter from an Acked, so commit indexes, heartbeat rounds and
// leases use the same code.
package quorum

import (
	"math"
	"slices"
)

// Acked returns the highest number that a voter has acknowledged, or zero if the voter has not answered.
type Acked interface {
	Acked(id uint64) uint64
}

// VoteResult is the state of an election.
type VoteResult uint8

const (
	// VotePending means that the missing votes decide.
	VotePending VoteResult = iota
	// VoteLost means that the candidate can no longer reach a majority.
	VoteLost
	// VoteWon means that a majority has granted its votes.
	VoteWon
)

func (r VoteResult) String() string {
	return [...]string{"pending", "lost", "won"}[r]
}

// MajorityConfig is a sorted set of voters, or nil if there are none. It is never modified in place.
type MajorityConfig []uint64

// NewMajority returns the set of the given ids.
func NewMajority(ids ...uint64) MajorityConfig {
	if len(ids) == 0 {
		return nil
	}
	c := slices.Clone(ids)
	slices.Sort(c)
	return slices.Compact(c)
}

// Contains reports whether id is a voter.
func (c MajorityConfig) Contains(id uint64) bool {
	_, ok := slices.BinarySearch(c, id)
	return ok
}

// With returns the set with id added.
func (c MajorityConfig) With(id uint64) MajorityConfig {
	i, ok := slices.BinarySearch(c, id)
	if ok {
		return c
	}
	return slices.Insert(slices.Clone(c), i, id)
}

// Without returns the set without id.
func (c MajorityConfig) Without(id uint64) MajorityConfig {
	i, ok := slices.BinarySearch(c, id)
	switch {
	case !ok:
		return c
	case len(c) == 1:
		return nil
	}
	return slices.Delete(slices.Clone(c), i, i+1)
}

func (c MajorityConfig) singleton(id uint64) bool {
	return len(c) == 1 && c[0] == id
}

// Committed returns the highest number that a majority has acknowledged. For a set without voters it is the
// maximum, so that the other set of a JointConfig decides alone.
func (c MajorityConfig) Committed(acked Acked) uint64 {
	if len(c) == 0 {
		return math.MaxUint64
	}
	// Groups are small, so the numbers fit on the stack. The result is the number of the slowest member in
	// the fastest majority.
	var stack [9]uint64
	acks := stack[:0]
	for _, id := range c {
		acks = append(acks, acked.Acked(id))
	}
	slices.Sort(acks)
	return acks[(len(c)-1)/2]
}

// Vote counts the votes, and ignores those of nodes that are not voters. For a set without voters the result
// is VoteWon, so that the other set of a JointConfig decides alone.
func (c MajorityConfig) Vote(votes map[uint64]bool) VoteResult {
	if len(c) == 0 {
		return VoteWon
	}
	granted, missing := 0, 0
	for _, id := range c {
		switch granting, voted := votes[id]; {
		case !voted:
			missing++
		case granting:
			granted++
		}
	}
	need := len(c)/2 + 1
	switch {
	case granted >= need:
		return VoteWon
	case granted+missing >= need:
		return VotePending
	}
	return VoteLost
}

// JointConfig is the sets of incoming and outgoing voters, whose majorities must both agree. Outside of a
// joint change, the outgoing set is empty.
type JointConfig [2]MajorityConfig

// Voters returns the voters of both sets, sorted and without duplicates.
func (c JointConfig) Voters() []uint64 {
	if len(c[1]) == 0 {
		return c[0]
	}
	return NewMajority(slices.Concat(c[0], c[1])...)
}

// Contains reports whether id is a voter in either set.
func (c JointConfig) Contains(id uint64) bool {
	return c[0].Contains(id) || c[1].Contains(id)
}

// Singleton reports whether id is the only voter.
func (c JointConfig) Singleton(id uint64) bool {
	return c[0].singleton(id) && (len(c[1]) == 0 || c[1].singleton(id))
}

// Committed returns the highest number that both majorities have acknowledged.
func (c JointConfig) Committed(acked Acked) uint64 {
	return min(c[0].Committed(acked), c[1].Committed(acked))
}

// Vote returns VoteWon when both majorities have granted their votes, and VoteLost when one of them no longer
// can.
func (c JointConfig) Vote(votes map[uint64]bool) VoteResult {
	a, b := c[0].Vote(votes), c[1].Vote(votes)
	switch {
	case a == VoteLost || b == VoteLost:
		return VoteLost
	case a == VoteWon && b == VoteWon:
		return VoteWon
	}
	return VotePending
}
