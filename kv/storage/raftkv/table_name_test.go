package raftkv

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/kv/storage"
)

// The name of a table depends on everything that its replicas must agree on.
func TestTableName(t *testing.T) {
	r := &metapb.Region{Id: 7, RegionEpoch: &metapb.RegionEpoch{Version: 5, ConfVer: 3}}
	name := nameOf(r, &storage.Table{CF: engine.Write, ID: []byte{1, 0xff}, Sum: 0xab})
	require.Equal(t, "7-5-3-01ff-write-000000ab", name)
	require.True(t, entry.Table{Name: name}.HasRecords())
	require.False(t, entry.Table{Name: nameOf(r, &storage.Table{CF: engine.Default})}.HasRecords())
	n, err := parseTableName(name)
	require.NoError(t, err)
	require.Equal(t, tableName{7, 5, 3, "01ff-write-000000ab"}, n)
}

func FuzzTableName(f *testing.F) {
	for _, s := range []string{"7-5-3-01ff-write-000000ab", "7-5-3-", "7-5-3", "x-5-3-", "07-5-3-a", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		n, err := parseTableName(s)
		if err != nil {
			return
		}
		again, err := parseTableName(n.String())
		require.NoError(t, err)
		require.Equal(t, n, again)
	})
}
