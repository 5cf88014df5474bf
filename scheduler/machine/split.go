package machine

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
)

// SplitIDs are the ids of one new region and its peers.
type SplitIDs struct {
	Region uint64
	Peers  []uint64
}

// Split returns the ids for splitting parts new regions off a region, as described by its leader. parts must
// be at least 1.
func (t *Term) Split(region *metapb.Region, parts int) ([]SplitIDs, *Save, error) {
	if !t.Bootstrapped() {
		return nil, nil, ErrNotBootstrapped
	}
	if err := t.Cluster.CheckSplit(region); err != nil {
		return nil, nil, err
	}
	each := uint64(1 + len(region.Peers))
	first, save, err := t.AllocIDs(uint64(parts) * each)
	if save != nil || err != nil {
		return nil, save, err
	}
	list := make([]SplitIDs, parts)
	for i := range list {
		list[i].Region = first + uint64(i)*each
		for j := range region.Peers {
			list[i].Peers = append(list[i].Peers, list[i].Region+1+uint64(j))
		}
	}
	return list, nil, nil
}

// CheckParts checks the report of a split: its parts must be adjacent, in key order. The parts' own
// heartbeats add them to the view, with their leaders.
func CheckParts(parts []*metapb.Region) error {
	if len(parts) < 2 {
		return errors.New("invalid split region: fewer than two parts")
	}
	for i := 1; i < len(parts); i++ {
		left, right := parts[i-1], parts[i]
		if len(left.GetEndKey()) == 0 || string(left.GetEndKey()) != string(right.GetStartKey()) {
			return errors.Errorf("invalid split region: region %d does not end where region %d begins",
				left.GetId(), right.GetId())
		}
	}
	return nil
}
