package rules

import (
	"bytes"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/userdata"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/region"
)

// Divide returns the regions after a split: the new ones in the order of their keys, and the split region at
// the end.
func Divide(r *metapb.Region, parts []entry.SplitPart) ([]*metapb.Region, error) {
	if len(parts) == 0 {
		return nil, errors.Errorf("region %d: the split has no keys", r.Id)
	}
	for _, q := range r.Peers {
		if q.Role == metapb.PeerRole_IncomingVoter || q.Role == metapb.PeerRole_DemotingVoter {
			return nil, errors.Errorf("region %d is in a joint change of its peers and cannot be split", r.Id)
		}
	}
	version := r.RegionEpoch.Version + uint64(len(parts))
	var regions []*metapb.Region
	start := r.StartKey
	for _, part := range parts {
		if !region.Contains(r, part.EndKey) || bytes.Compare(part.EndKey, start) <= 0 {
			return nil, errors.Errorf("region %d %v cannot be split at %X: split keys must be ascending and strictly "+
				"inside the region", r.Id, userdata.Range(r.StartKey, r.EndKey), part.EndKey)
		}
		if part.RegionID == 0 || len(part.PeerIDs) != len(r.Peers) {
			return nil, errors.Errorf("region %d has %d peers and cannot be split with ids %d %v", r.Id, len(r.Peers),
				part.RegionID, part.PeerIDs)
		}
		child := &metapb.Region{
			Id: part.RegionID, StartKey: start, EndKey: bytes.Clone(part.EndKey),
			RegionEpoch: &metapb.RegionEpoch{Version: version, ConfVer: r.RegionEpoch.ConfVer},
		}
		for i, q := range r.Peers {
			peer := *q
			peer.Id = part.PeerIDs[i]
			child.Peers = append(child.Peers, &peer)
		}
		regions = append(regions, child)
		start = child.EndKey
	}
	rest := region.Clone(r)
	rest.StartKey, rest.RegionEpoch.Version = start, version
	return append(regions, rest), nil
}
