package machine

import (
	"fmt"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/schedule/placement"
)

// dataKey holds the kind of data that the cluster holds. The first write of a client decides it, for all
// stores: a store claims the kind before it serves the write. A cluster of a release that does not know the
// key has raw data.
const dataKey = "raft/data"

func dataOp(kind registration.Data) Op { return Op{dataKey, []byte(kind)} }

// claimData returns the change that makes kind the cluster's kind, nil if nothing changes, and an error if
// the cluster cannot have the kind.
func (t *Term) claimData(kind registration.Data) ([]Op, error) {
	switch {
	case kind == "" || t.data != "":
		return nil, nil
	case kind == registration.RawData:
	default:
		for _, r := range t.Cluster.Scan(nil, nil, 0) {
			if start := r.Meta.StartKey; len(start) > 0 && !encoded(start) {
				return nil, errors.Errorf("region %d begins at the raw %q, which clients of transactions cannot read: "+
					"merge it with the region before it first (`shoal ctl region merge`)", r.Meta.Id, userdata.Key(start))
			}
		}
		if err := checkRuleBoundaries(kind, t.settings.ruleList()); err != nil {
			return nil, err
		}
	}
	return []Op{dataOp(kind)}, nil
}

// checkBoundary returns an error if no region may begin at a key, because clients of transactions could not
// read that boundary.
func (t *Term) checkBoundary(key []byte) error {
	if !t.data.HasTransactions() || len(key) == 0 || encoded(key) {
		return nil
	}
	return &rawBoundaryError{key}
}

// checkRuleBoundaries returns an error if rules need a boundary between regions that the kind of data does
// not allow.
func checkRuleBoundaries(kind registration.Data, rules []*placement.Rule) error {
	if !kind.HasTransactions() {
		return nil
	}
	for _, r := range rules {
		for _, key := range [][]byte{r.StartKey, r.EndKey} {
			if len(key) > 0 && !encoded(key) {
				return errors.Annotatef(&rawBoundaryError{key}, "placement rule %s", r.Name())
			}
		}
	}
	return nil
}

// rawBoundaryError rejects a raw key as a boundary of regions with transactional data.
type rawBoundaryError struct{ key []byte }

func (e *rawBoundaryError) Error() string {
	return fmt.Sprintf("regions cannot be divided at the raw %q, which clients of transactions cannot read: "+
		"give it in memcomparable form, as `shoal ctl` of this release does", userdata.Key(e.key))
}

// encoded reports whether a region's boundary has the form of transactions' keys: groups of eight bytes, each
// followed by a marker, which is 0xff except in the last group.
func encoded(boundary []byte) bool {
	for at := 8; at < len(boundary); at += 9 {
		if boundary[at] != 0xff {
			return at == len(boundary)-1 && boundary[at] >= 0xff-8
		}
	}
	return false
}
