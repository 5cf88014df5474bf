package request

import (
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/region"
)

// A read at or below a region's closed timestamp (package closed) needs no leader: any replica serves it from
// its own data, if the client allows that. Such a reader need not be known to the leader, waits for no write,
// and ignores locks, because their transactions commit above the timestamp.
//
//	the client allows        version is closed        it is not: leader    it is not: other replica
//	stale reads              from this replica        ordinary read        DataIsNotReady
//	reads from replicas      from this replica        ordinary read        as in follower_read.go
//
// A leader never answers DataIsNotReady, so that stale reads succeed even while the closed timestamp does not
// advance.

// readClosed decides how a task is served whose client allows reads from any replica.
func (t *Task) readClosed(r *Rules, c *kvrpcpb.Context) {
	needs := &t.needs
	if r.Closed == nil || !needs.Committed || !c.GetStaleRead() && !c.GetReplicaRead() {
		return
	}
	closed, leads, err := r.Closed(t.Target)
	switch {
	case err == nil && needs.Version <= closed:
		t.Target.Closed, t.Target.Replica = closed, false
		needs.Version, needs.Newest, needs.Resolved, needs.Passes = 0, 0, nil, nil
	case !c.GetStaleRead() || leads: // an ordinary read
	case err != nil:
		t.refusal = err
	default:
		t.refusal = &region.DataIsNotReadyError{RegionID: t.Target.RegionID, PeerID: t.Target.PeerID, Closed: closed}
	}
}

// checkClosed rejects a closed read whose keys are not all in the replica's region. That is possible if the
// replica has not applied a merge that the client knows.
func (t *Task) checkClosed(r *metapb.Region) error {
	if t.Target.Closed == 0 || r.RegionEpoch.GetVersion() >= t.Target.Epoch.GetVersion() || t.needs.within(r) {
		return nil
	}
	return &region.DataIsNotReadyError{RegionID: t.Target.RegionID, PeerID: t.Target.PeerID}
}

// within reports whether the keys that a command reads are known and in a region.
func (n *Needs) within(r *metapb.Region) bool {
	for _, key := range n.Keys {
		if !region.Contains(r, keys.EncodeBytes(nil, key)) {
			return false
		}
	}
	for _, scanned := range n.Ranges {
		if !region.ContainsRange(r, encodeBound(scanned.Start), encodeBound(scanned.End)) {
			return false
		}
	}
	return !n.Whole()
}

func encodeBound(user []byte) []byte {
	if len(user) == 0 {
		return nil
	}
	return keys.EncodeBytes(nil, user)
}
