package registration

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeyspaceIDsAreASetOfRuns(t *testing.T) {
	const most = 40
	var set KeyspaceIDs
	added := make(map[uint32]bool)
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(most) {
		id, before := uint32(i+1), set
		set, added[id] = set.With(IDRun{id, id}), true
		require.False(t, before.Has(id), "the earlier set is unchanged")
		for id := range uint32(most + 2) {
			require.Equal(t, added[id], set.Has(id), "%d in %v", id, set)
		}
	}
	require.Equal(t, KeyspaceIDs{{1, most}}, set)
	require.Equal(t, KeyspaceIDs{{1, most}, {50, 60}}, set.With(IDRun{50, 60}, IDRun{3, 5}, IDRun{52, 53}))
}

func TestOnlyAClusterWithKeyspacesHasDeletedOnes(t *testing.T) {
	ids := KeyspaceIDs{{1, 2}}
	require.Equal(t, ids, (&Cluster{Data: KeyspaceData, DeletedKeyspaces: ids}).Deleted())
	for _, c := range []Cluster{{}, {Data: RawData}, {Data: TxnData}, {Data: KeyspaceData, Emptying: 1}} {
		c.DeletedKeyspaces = ids
		require.Empty(t, c.Deleted(), "%+v", c)
	}
}
