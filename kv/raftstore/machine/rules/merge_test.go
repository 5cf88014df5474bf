package rules

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
)

func TestNoMergeAcrossAKeyspace(t *testing.T) {
	start, end := keyspace.Range(keyspace.Txn, 1)
	inside := append(start[:len(start):len(start)], 'a')
	regions := []*metapb.Region{
		{Id: 1, EndKey: start},
		{Id: 2, StartKey: start, EndKey: inside},
		{Id: 3, StartKey: inside, EndKey: end},
		{Id: 4, StartKey: end},
	}
	for i, crosses := range []bool{true, false, true} {
		for _, pair := range [][2]int{{i, i + 1}, {i + 1, i}} {
			err := CheckKeyspaces(regions[pair[0]], regions[pair[1]], nil)
			require.Equal(t, crosses, err != nil, "%d into %d", pair[0]+1, pair[1]+1)
		}
	}
	deleted := registration.KeyspaceIDs{{First: 1, Last: 2}}
	require.Error(t, CheckKeyspaces(regions[0], regions[1], deleted), "a keyspace in use precedes it")
	require.NoError(t, CheckKeyspaces(regions[2], regions[3], deleted))
	require.Error(t, CheckKeyspaces(regions[2], regions[3], registration.KeyspaceIDs{{First: 1, Last: 1}}))
}
