package request

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/region"
)

// A client that names a region of another keyspace does not learn its boundaries.
func TestFailuresShowNoForeignKeys(t *testing.T) {
	grants := []access.Grant{{Certificate: "shop", Right: access.Read, Keyspace: "shop"}}
	rules := access.Table{Mode: access.Enforced, Grants: grants}.Rules(map[uint32]string{1: "bank", 2: "shop"})
	for id, shown := range map[uint32]bool{1: false, 2: true} {
		r := &metapb.Region{RegionEpoch: &metapb.RegionEpoch{}}
		_, r.EndKey = keyspace.Range(keyspace.Txn, id)
		r.StartKey = memcomparable.Encode(nil, append(keyspace.Prefix(keyspace.Txn, id), "name"...))
		for _, err := range []error{&region.KeyNotInRegionError{Region: r}, region.EpochNotMatch(r, nil)} {
			text := NewFailure(err, 1).For(Client{Rights: rules.Of("shop")}).Region.String()
			if shown {
				require.Contains(t, text, "name")
			} else {
				require.NotContains(t, text, "name")
				require.NotContains(t, text, "6E616D65")
			}
		}
	}
}
