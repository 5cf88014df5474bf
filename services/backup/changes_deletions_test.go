package backup

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/watch"
)

// A log that was stopped at timestamp 20 learns at 50 that keyspace 1 is gone.
func TestDeletedKeyspaceIsNoGap(t *testing.T) {
	open := func(lastInGap uint32) *Changes {
		l := newLog(t)
		l.m.Data, l.m.Keyspaces = registration.KeyspaceData, []api.Keyspace{{ID: 1, Name: "leaves"}, {ID: 2, Name: "stays"}}
		keys := watch.Range{Start: keyspace.Prefix(keyspace.Txn, 1), End: keyspace.Prefix(keyspace.Txn, lastInGap+1)}
		h := chunkHeader{
			Name: chunkName{10, "a", 1, 60, true}.String(), Backup: l.m.ID, Keyspaces: l.m.Keyspaces[1:],
			Deleted: registration.KeyspaceIDs{{First: 1, Last: 1}}, Listed: 50,
		}
		data, err := encodeChunk(&h, []*cdcpb.Event_Row{gapRow(&watch.Gap{Range: keys, After: 20, Cause: "a deletion"})})
		require.NoError(t, err)
		l.write(h.Name, data)
		return l.open()
	}
	c := open(1)
	require.Nil(t, c.Gap(50, Selection{}))
	all, _ := c.keyspacesAt(50)
	require.Equal(t, c.m.Keyspaces[1:], all)
	require.NotNil(t, c.Gap(49, Selection{}), "the log lacks the keyspace's last writes")
	all, _ = c.keyspacesAt(20)
	require.Equal(t, c.m.Keyspaces, all)
	require.NotNil(t, open(2).Gap(50, Selection{}), "the gap also has keys of another keyspace")
}
