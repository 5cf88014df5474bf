package access_test

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/memcomparable"
)

func TestBoundariesShowNoForeignKeys(t *testing.T) {
	const bank, shop, next = "x\x00\x00\x01", "x\x00\x00\x02", "x\x00\x00\x03"
	table := access.Table{Mode: access.Enforced, Grants: []access.Grant{
		{Certificate: "old", Right: access.Read}, {Certificate: "shop", Right: access.Read, Keyspace: "shop"},
	}}
	between := func(keys [2]string) *metapb.Region {
		r := &metapb.Region{Id: 7}
		for i, to := range []*[]byte{&r.StartKey, &r.EndKey} {
			if keys[i] != "" {
				*to = memcomparable.Encode(nil, []byte(keys[i]))
			}
		}
		return r
	}
	rules := table.Rules(map[uint32]string{1: "bank", 2: "shop"})
	for _, tc := range []struct {
		who         string
		real, shown [2]string
	}{
		{"shop", [2]string{shop + "a", shop + "b"}, [2]string{shop + "a", shop + "b"}},
		{"shop", [2]string{shop + "b", next}, [2]string{shop + "b", next}},
		{"shop", [2]string{bank + "a", bank + "b"}, [2]string{bank, shop}},
		{"shop", [2]string{"a", "b"}, [2]string{"", "r"}},
		{"shop", [2]string{"t", bank}, [2]string{"s", bank}},
		{"shop", [2]string{"z", ""}, [2]string{"y", ""}},
		{"old", [2]string{"a", "b"}, [2]string{"a", "b"}},
		{"old", [2]string{bank, bank + "b"}, [2]string{bank, shop}},
	} {
		require.Equal(t, between(tc.shown), rules.Of(tc.who).Shown(between(tc.real)), "%+q", tc)
	}
	inner := between([2]string{"a", "b"})
	require.Equal(t, between([2]string{}), table.Rules(nil).Of("guest").Shown(inner), "a cluster without keyspaces")
	table.Mode = access.Audit
	require.Same(t, inner, table.Rules(nil).Of("guest").Shown(inner))
}
