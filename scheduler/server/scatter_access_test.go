package server

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/memcomparable"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestWhoMayScatter(t *testing.T) {
	rules := access.Table{Mode: access.Enforced, Grants: []access.Grant{
		{Certificate: "ann", Right: access.Admin},
		{Certificate: "shop", Right: access.Write, Keyspace: "shop"},
		{Certificate: "bank", Right: access.Write, Keyspace: "bank"},
		{Certificate: "reader", Right: access.Read, Keyspace: "shop"},
		{Certificate: "images", Right: access.Write, Keyspace: "shop", Prefix: []byte("img/")},
	}}.Rules(map[uint32]string{1: "shop", 2: "bank"})
	const raw, txn = "r\x00\x00\x01", "x\x00\x00\x01"
	for bounds, want := range map[[2]string][]string{
		{txn, txn + "m"}:             {"ann", "shop"},
		{txn + "m", "x\x00\x00\x02"}: {"ann", "shop"},
		{raw, raw + "img/5"}:         {"ann", "shop", "images"},
		{raw, raw + "a"}:             {"ann", "shop"},
		{"a", "b"}:                   {"ann"},
	} {
		r := &metapb.Region{
			StartKey: memcomparable.Encode(nil, []byte(bounds[0])), EndKey: memcomparable.Encode(nil, []byte(bounds[1])),
		}
		var allowed []string
		for _, name := range []string{"ann", "shop", "bank", "reader", "images", "stranger"} {
			if mayScatter(rules.Of(name), registration.KeyspaceData, r) == nil {
				allowed = append(allowed, name)
			}
		}
		require.Equal(t, want, allowed, "%q", bounds)
	}
}
