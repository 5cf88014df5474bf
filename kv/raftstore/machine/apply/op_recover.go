package apply

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/region"
)

// This file applies a recovery after a lost majority. op_recover.go in package machine describes the whole
// operation.

// RecoverRequest makes a survivor its region's only member. Done is called exactly once. nil means that it is
// the only member, possibly because of an earlier request.
type RecoverRequest struct {
	RegionID, PeerID uint64
	// Seen is the conf_ver for which the request was made, and Next the region's conf_ver after the recovery.
	Seen, Next uint64
	// GiveUp is true if ingests whose tables the store lacks may be lost. Otherwise the request is rejected,
	// because another survivor may have the tables.
	GiveUp bool
	Done   func(error)
}

// Judge reports whether a request has already been completed, or returns the reason to reject it.
func (f *RecoverRequest) Judge(r *metapb.Region) (done bool, err error) {
	confVer := r.RegionEpoch.GetConfVer()
	switch {
	case confVer == 0:
		return false, &region.NotInitializedError{RegionID: f.RegionID}
	case confVer >= f.Next:
		return true, nil
	case confVer != f.Seen:
		return false, errors.Errorf("region %d has changed since the plan was made: conf_ver %d, not %d; make another plan",
			f.RegionID, confVer, f.Seen)
	}
	return false, nil
}

// recovers reports whether the recovery of t is in progress.
func (m *Machine) recovers(t *Work) bool {
	if t.Recover == nil {
		return false
	}
	a := m.appliers[t.RegionID]
	return a != nil && a.recover == t.Recover
}

// beginRecover starts the recovery of t and returns true, or answers the request and returns false. It
// removes the entries that are already applied.
func (m *Machine) beginRecover(round *Effects, t *Work) bool {
	if m.recovers(t) {
		return true // its entries need more than one batch
	}
	f, a := t.Recover, m.appliers[t.RegionID]
	if a == nil || a.peerID != t.PeerID {
		round.Reply = append(round.Reply, Reply{Done: f.Done, Err: &region.NotFoundError{RegionID: f.RegionID}})
		return false
	}
	if done, err := f.Judge(a.region); done || err != nil {
		round.Reply = append(round.Reply, Reply{Done: f.Done, Err: err})
		return false
	}
	a.recover, a.lacksTables = f, false
	for len(t.Entries) > 0 && t.Entries[0].Index <= a.applied.Index {
		t.Entries = t.Entries[1:]
	}
	return true
}

// refuseRecover rejects a recovery at an entry whose tables the store lacks.
func (m *Machine) refuseRecover(round *Effects, a *applier, e *eraftpb.Entry) {
	round.Reply = append(round.Reply, Reply{Done: a.recover.Done, Err: errors.Errorf(
		"region %d: the store lacks a table of the bulk load at entry %d, and another one may have it; make another plan",
		a.region.Id, e.Index)})
	a.recover = nil
}

// stayMember returns the region after a change of peers during a recovery. This peer always remains a member,
// because it has the last copy of the data.
func (a *applier) stayMember(next *metapb.Region) *metapb.Region {
	if region.FindPeer(next, a.peerID) == nil {
		next = region.Clone(next)
		next.Peers = append(next.Peers, &metapb.Peer{Id: a.peerID, StoreId: a.storeID})
	}
	return next
}

// applyRecover makes the peer the only member, once all entries of its log are applied.
func (m *Machine) applyRecover(round *Effects, t *Work, batch engine.Batch) {
	f, a := t.Recover, m.appliers[t.RegionID]
	next := region.Clone(a.region)
	next.RegionEpoch.ConfVer = f.Next
	next.Peers = []*metapb.Peer{{Id: a.peerID, StoreId: a.storeID}}
	a.reportGone(round) // the leader's promises about later commits do not count any more
	a.region, a.recover, a.observer = next, nil, 0
	a.putRegion(batch)
	a.addGap(batch, gap.Recovery, next.StartKey, next.EndKey, a.applied.Index)
	a.results.Recovered = next
	m.markDirty(a)
	round.Sync = true
	round.Reply = append(round.Reply, Reply{Done: f.Done})
}
