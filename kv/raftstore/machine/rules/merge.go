package rules

import (
	"bytes"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// CheckMerge returns an error if the source cannot be merged into the target.
func CheckMerge(source, target *metapb.Region) error {
	if source.Id == target.Id || !adjacent(source, target) {
		return errors.Errorf("region %d cannot merge into region %d: their ranges are not adjacent", source.Id, target.Id)
	}
	if len(source.Peers) != len(target.Peers) {
		return errors.Errorf("region %d cannot merge into region %d: they have %d and %d peers", source.Id, target.Id,
			len(source.Peers), len(target.Peers))
	}
	for _, q := range source.Peers {
		t := region.FindPeerOn(target, q.StoreId)
		if t == nil || t.Role != q.Role {
			return errors.Errorf("region %d cannot merge into region %d: their peers on store %d differ", source.Id, target.Id,
				q.StoreId)
		}
		if q.Role != metapb.PeerRole_Voter && q.Role != metapb.PeerRole_Learner {
			return errors.Errorf("region %d cannot merge into region %d while its peers change (%s)", source.Id, target.Id,
				q.Role)
		}
	}
	return nil
}

// CheckKeyspaces returns an error if a keyspace begins or ends between two adjacent regions. One region with
// keys of two keyspaces would have one leader for both, and clients of one would see the region's other
// boundary. Only the regions of two deleted keyspaces may merge.
func CheckKeyspaces(a, b *metapb.Region, deleted registration.KeyspaceIDs) error {
	if !bytes.Equal(a.EndKey, b.StartKey) {
		a, b = b, a
	}
	if id, _ := keyspace.IDOf(b.StartKey); keyspace.IsBoundary(b.StartKey) && (!deleted.Has(id) || !deleted.Has(id-1)) {
		return errors.Errorf("regions %d and %d cannot merge: a keyspace begins or ends between them", a.Id, b.Id)
	}
	return nil
}

func adjacent(a, b *metapb.Region) bool {
	return len(a.EndKey) > 0 && bytes.Equal(a.EndKey, b.StartKey) || len(b.EndKey) > 0 && bytes.Equal(b.EndKey, a.StartKey)
}
